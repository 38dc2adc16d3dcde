// Command pulumi-resource-kubernetes is the official Kubernetes provider.
package main

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/pulumi/pulumi-kubernetes/provider/v4/pkg/provider"
	"github.com/pulumi/pulumi-kubernetes/provider/v4/pkg/version"
)

func main() {
	// Later versions have an option for it, enablePatchForce, which the program sets.
	if err := os.Setenv("PULUMI_K8S_ENABLE_PATCH_FORCE", "true"); err != nil {
		panic(err)
	}
	// The engine keeps a plugin in a directory that names the version which the program's SDK asks for.
	if _, asked, found := strings.Cut(filepath.Base(filepath.Dir(os.Args[0])), "-kubernetes-v"); found {
		version.Version = asked
	}
	// The schema, seven megabytes that no package exports, serves `pulumi import`, `get` of an SDK and programs in YAML:
	// with this one they know no Kubernetes object.
	provider.Serve("kubernetes", version.Version, []byte("{}"), nil)
}
