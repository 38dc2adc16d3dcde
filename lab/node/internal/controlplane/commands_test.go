package controlplane

import (
	"slices"
	"testing"
)

func TestExtraArgumentsAreMergedAsByTalos(t *testing.T) {
	args := map[string]string{"authorization-mode": "Node,RBAC", "secure-port": "6443", "service-account-issuer": "old"}

	merge(args, map[string][]string{
		"authorization-mode":     {"RBAC, Webhook,", "Node,Webhook"},
		"feature-gates":          {"A=true,A=true"},
		"secure-port":            {"1"},
		"service-account-issuer": {"a", "b"},
	}, []string{"authorization-mode", "feature-gates"}, []string{"secure-port"})

	want := []string{
		"--authorization-mode=Node,RBAC,Webhook", "--feature-gates=A=true", "--secure-port=6443",
		"--service-account-issuer=a", "--service-account-issuer=b",
	}
	if got := new(Plane).command(APIServer, "kube-apiserver:v1.36.0", args).Args; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
