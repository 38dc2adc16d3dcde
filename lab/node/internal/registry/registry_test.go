package registry

import (
	"io"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/crane"
)

func files(t *testing.T) *Registry {
	t.Helper()

	program := filepath.Join(t.TempDir(), "program")
	if err := os.WriteFile(program, []byte("a program"), 0o700); err != nil { //nolint:gosec // one
		t.Fatal(err)
	}

	return &Registry{Find: func(name, tag string) (*Image, error) {
		if name != "made/here" || tag != "1" {
			return nil, nil
		}

		return &Image{Layers: []Layer{{"bin/it": program, "tmp": "", "run": LinkTo + "tmp"}}, Entrypoint: []string{"/bin/it"}}, nil
	}}
}

func TestAnImageIsMadeOfFiles(t *testing.T) {
	server := httptest.NewServer(files(t))
	defer server.Close()

	image, err := crane.Pull(strings.TrimPrefix(server.URL, "http://") + "/made/here:1")
	if err != nil {
		t.Fatal(err)
	}

	reader, writer := io.Pipe()

	go func() { writer.CloseWithError(crane.Export(image, writer)) }() //nolint:errcheck

	content, err := io.ReadAll(reader)
	if err != nil {
		t.Fatal(err)
	}

	for _, part := range []string{"bin/it", "a program", "tmp", "run"} {
		if !strings.Contains(string(content), part) {
			t.Errorf("%q is not in the image", part)
		}
	}
}

func TestUnknownImageIsFetchedFromItsUpstreamRegistry(t *testing.T) {
	maker := httptest.NewServer(files(t))
	defer maker.Close()

	lab := httptest.NewServer(&Registry{Find: func(string, string) (*Image, error) { return nil, nil }})
	defer lab.Close()

	for path, want := range map[string]int{"made/here/manifests/1": 200, "made/there/manifests/1": 404} {
		answer, err := lab.Client().Get(lab.URL + "/v2/" + path + "?ns=" + strings.TrimPrefix(maker.URL, "http://"))
		if err != nil {
			t.Fatal(err)
		}

		if answer.Body.Close(); answer.StatusCode != want { //nolint:errcheck
			t.Errorf("%s: %s", path, answer.Status)
		}
	}
}
