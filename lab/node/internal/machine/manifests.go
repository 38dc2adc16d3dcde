package machine

import (
	"context"
	"slices"
	"time"

	"github.com/siderolabs/talos/pkg/machinery/resources/k8s"
	"k8s.io/client-go/rest"

	"oxide.lab/node/internal/manifests"
)

// manifestRetry is the pause before manifests that failed to load are loaded again.
const manifestRetry = 5 * time.Second

// publishManifests keeps the Manifest resources in line with the config. `talosctl upgrade-k8s`
// applies them, and prunes the objects that are in the inventory but in none of them.
func (b *Boot) publishManifests(ctx context.Context) {
	for loaded := ""; ; {
		change := b.changed.Wait()

		if fingerprint := b.planeFingerprint(); fingerprint != loaded {
			current, err := manifests.Load(ctx, b.Config())
			b.writeManifests(ctx, current)
			b.plane.manifests.Store(&current)

			if err != nil {
				b.setWaitReason("extra manifests", err.Error())

				if !pause(ctx, manifestRetry) {
					return
				}

				continue
			}

			b.dropManifestsExcept(ctx, current)
			b.setWaitReason("extra manifests", "")

			loaded = fingerprint
		}

		if !b.waitOn(ctx, change, 10*time.Second) {
			return
		}
	}
}

func (b *Boot) writeManifests(ctx context.Context, current []manifests.Manifest) {
	for _, manifest := range current {
		res := k8s.NewManifest(k8s.ControlPlaneNamespaceName, manifest.ID)
		for _, object := range manifest.Objects {
			res.TypedSpec().Items = append(res.TypedSpec().Items, k8s.SingleManifest{Object: object.Object})
		}

		b.put(ctx, res)
	}
}

func (b *Boot) dropManifestsExcept(ctx context.Context, current []manifests.Manifest) {
	published, err := b.State.List(ctx, k8s.NewManifest(k8s.ControlPlaneNamespaceName, "").Metadata())
	if err != nil {
		return
	}

	for _, res := range published.Items {
		if !slices.ContainsFunc(current, func(manifest manifests.Manifest) bool { return manifest.ID == res.Metadata().ID() }) {
			drop(ctx, b.State, res)
		}
	}
}

// applyManifests creates the objects of manifests and reports their ids in the ManifestStatus.
func (b *Boot) applyManifests(ctx context.Context, access *rest.Config, list []manifests.Manifest) error {
	if err := manifests.Apply(ctx, access, list); err != nil {
		return err
	}

	status := k8s.NewManifestStatus(k8s.ControlPlaneNamespaceName)
	for _, manifest := range list {
		status.TypedSpec().ManifestsApplied = append(status.TypedSpec().ManifestsApplied, manifest.ID)
	}

	b.put(ctx, status)

	return nil
}
