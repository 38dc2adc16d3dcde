// Command pulumi-resource-kubernetes is the official Kubernetes provider.
package main

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/pulumi/pulumi-kubernetes/provider/v4/pkg/provider"
	"github.com/pulumi/pulumi-kubernetes/provider/v4/pkg/version"
	pulumirpc "github.com/pulumi/pulumi/sdk/v3/proto/go"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
)

// patchForceCodec implements enablePatchForce, an option of later versions, with this version's environment variable.
// The provider does not export its server, so only the codec sees the configuration.
type patchForceCodec struct{ encoding.CodecV2 }

func (codec patchForceCodec) Unmarshal(data mem.BufferSlice, message any) error {
	if err := codec.CodecV2.Unmarshal(data, message); err != nil {
		return err
	}
	request, _ := message.(*pulumirpc.ConfigureRequest)
	if request.GetVariables()["kubernetes:config:enablePatchForce"] == "true" {
		return os.Setenv("PULUMI_K8S_ENABLE_PATCH_FORCE", "true")
	}
	return nil
}

func main() {
	encoding.RegisterCodecV2(patchForceCodec{encoding.GetCodecV2(proto.Name)})
	// The engine keeps a plugin in a directory that names the version which the program's SDK asks for.
	if _, asked, found := strings.Cut(filepath.Base(filepath.Dir(os.Args[0])), "-kubernetes-v"); found {
		version.Version = asked
	}
	// The schema, seven megabytes that no package exports, serves `pulumi import`, `get` of an SDK and programs in YAML:
	// with this one they know no Kubernetes object.
	provider.Serve("kubernetes", version.Version, []byte("{}"), nil)
}
