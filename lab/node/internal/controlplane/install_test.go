package controlplane

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestWaitingReportsAKubernetesInstallInProgress(t *testing.T) {
	path := filepath.Join(t.TempDir(), "v1.35.4", APIServer)
	gate := path + ".gate"
	// As the lab's own script: it puts the program in its place.
	script := "#!/bin/sh\nwhile ! test -e " + gate + "; do sleep 0.01; done\nprintf ELF > " + path + ".new && mv " + path + ".new " + path + "\n"

	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}

	if err := os.WriteFile(path, []byte(script), 0o700); err != nil { //nolint:gosec // it has to run
		t.Fatal(err)
	}

	command := Command{Component: APIServer, Image: "registry.k8s.io/kube-apiserver:v1.35.4", Path: path}

	for range 2 {
		if err := command.Waiting(); err == nil || !strings.Contains(err.Error(), "installs Kubernetes v1.35.4") {
			t.Fatalf("says %v", err)
		}
	}

	if err := os.WriteFile(gate, nil, 0o600); err != nil {
		t.Fatal(err)
	}

	if err := command.Available(); err != nil {
		t.Fatal(err)
	}

	if err := command.Waiting(); err != nil {
		t.Errorf("still waits: %s", err)
	}
}
