package main

import (
	"slices"
	"testing"

	pulumirpc "github.com/pulumi/pulumi/sdk/v3/proto/go"
)

func TestConfigVariablesAreSetEvenForAnEmptyStackConfig(t *testing.T) {
	for name, c := range map[string]struct {
		request *pulumirpc.RunRequest
		want    []string
	}{
		"none": {&pulumirpc.RunRequest{}, []string{"PULUMI_CONFIG={}", "PULUMI_CONFIG_SECRET_KEYS=[]"}},
		"one": {
			&pulumirpc.RunRequest{Config: map[string]string{"a:b": "1"}, ConfigSecretKeys: []string{"a:b"}},
			[]string{`PULUMI_CONFIG={"a:b":"1"}`, `PULUMI_CONFIG_SECRET_KEYS=["a:b"]`},
		},
	} {
		if got, err := settings(c.request); err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
}
