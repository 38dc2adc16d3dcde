package cloud

import (
	"context"
	_ "embed"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"oxide.lab/node/internal/manifests"
)

//go:embed cilium.yaml
var ciliumDefinitions string

// operator defines Cilium's kinds, which the official chart leaves to the operator, too.
func operator(access *rest.Config) func(context.Context, kubernetes.Interface, environment) error {
	return func(ctx context.Context, _ kubernetes.Interface, _ environment) error {
		if err := manifests.Create(ctx, access, ciliumDefinitions); err != nil {
			return err
		}

		<-ctx.Done()

		return nil
	}
}
