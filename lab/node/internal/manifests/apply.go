package manifests

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/siderolabs/talos/pkg/machinery/constants"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/restmapper"
)

const (
	// inventoryName is the ConfigMap whose keys list the objects that Talos has applied.
	inventoryName = constants.KubernetesBootstrapManifestsInventoryName
	// inventoryAnnotation is set on each object that Talos creates.
	inventoryAnnotation = "config.k8s.io/owning-inventory"
)

// Apply creates missing objects and adds all objects to the inventory, as Talos does. It never
// changes or deletes an object, and skips those that the inventory lists even if they are missing.
// It continues after an error and returns all errors.
func Apply(ctx context.Context, access *rest.Config, manifests []Manifest) error {
	client, err := kubernetes.NewForConfig(access)
	if err != nil {
		return err
	}

	objects, mapper, err := connect(access)
	if err != nil {
		return err
	}

	configMaps := client.CoreV1().ConfigMaps(constants.KubernetesInventoryNamespace)

	inventory, err := configMaps.Get(ctx, inventoryName, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		empty := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: inventoryName}}
		inventory, err = configMaps.Create(ctx, empty, metav1.CreateOptions{})
	}

	if err != nil {
		return fmt.Errorf("error getting inventory: %w", err)
	}

	var failures []error

	added := map[string]string{}

	for _, object := range inOrder(manifests) {
		resource, err := locate(objects, mapper, object)
		if err == nil {
			if _, listed := inventory.Data[inventoryKey(object)]; listed {
				continue
			}

			err = create(ctx, resource, object, markAsListed)
		}

		if err != nil {
			failures = append(failures, fmt.Errorf("%s %q: %w", object.GetKind(), object.GetName(), err))
		} else {
			added[inventoryKey(object)] = ""
		}
	}

	// Talos replaces the ConfigMap under a lock in etcd. A patch that only adds keys needs no lock.
	patch, err := json.Marshal(map[string]any{"data": added})
	if err == nil {
		_, err = configMaps.Patch(ctx, inventoryName, types.MergePatchType, patch, metav1.PatchOptions{})
	}

	if err != nil {
		failures = append(failures, fmt.Errorf("updating inventory failed: %w", err))
	}

	return errors.Join(failures...)
}

// Create creates the missing objects of a YAML stream, which do not enter Talos' inventory.
func Create(ctx context.Context, access *rest.Config, stream string) error {
	list, err := parse(stream)
	if err != nil {
		return err
	}

	objects, mapper, err := connect(access)
	if err != nil {
		return err
	}

	for _, object := range list {
		resource, err := locate(objects, mapper, object)
		if err == nil {
			err = create(ctx, resource, object, func(*unstructured.Unstructured) error { return nil })
		}

		if err != nil {
			return fmt.Errorf("%s %q: %w", object.GetKind(), object.GetName(), err)
		}
	}

	return nil
}

func connect(access *rest.Config) (dynamic.Interface, meta.RESTMapper, error) {
	kinds, err := discovery.NewDiscoveryClientForConfig(access)
	if err != nil {
		return nil, nil, err
	}

	groups, err := restmapper.GetAPIGroupResources(kinds)
	if err != nil {
		return nil, nil, err
	}

	objects, err := dynamic.NewForConfig(access)

	return objects, restmapper.NewDiscoveryRESTMapper(groups), err
}

// inOrder returns copies of all objects: namespaces first, then CRDs, then the rest.
func inOrder(manifests []Manifest) []*unstructured.Unstructured {
	var objects []*unstructured.Unstructured

	for _, manifest := range manifests {
		for _, object := range manifest.Objects {
			objects = append(objects, object.DeepCopy())
		}
	}

	rank := map[string]int{"Namespace": -2, "CustomResourceDefinition": -1}
	slices.SortStableFunc(objects, func(a, b *unstructured.Unstructured) int {
		return rank[a.GetKind()] - rank[b.GetKind()]
	})

	return objects
}

// locate returns the client for an object's kind, and sets the namespace that its scope requires.
func locate(client dynamic.Interface, mapper meta.RESTMapper, object *unstructured.Unstructured) (dynamic.ResourceInterface, error) {
	kind := object.GroupVersionKind()

	mapping, err := mapper.RESTMapping(kind.GroupKind(), kind.Version)
	if err != nil {
		return nil, err
	}

	if mapping.Scope.Name() != meta.RESTScopeNameNamespace {
		object.SetNamespace("")
	} else if object.GetNamespace() == "" {
		object.SetNamespace(metav1.NamespaceDefault)
	}

	return client.Resource(mapping.Resource).Namespace(object.GetNamespace()), nil
}

// inventoryKey is the key of an object in the inventory, in the format that talosctl parses.
func inventoryKey(object *unstructured.Unstructured) string {
	kind, name := object.GroupVersionKind(), object.GetName()
	if kind.Group == rbacv1.GroupName {
		name = strings.ReplaceAll(name, ":", "__")
	}

	return strings.Join([]string{object.GetNamespace(), name, kind.Group, kind.Kind}, "_")
}

// create applies an object unless it exists. `prepare` changes or rejects it first.
func create(
	ctx context.Context, resource dynamic.ResourceInterface, object *unstructured.Unstructured,
	prepare func(*unstructured.Unstructured) error,
) error {
	if _, err := resource.Get(ctx, object.GetName(), metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		return err
	}

	if err := prepare(object); err != nil {
		return err
	}

	options := metav1.ApplyOptions{FieldManager: constants.KubernetesFieldManagerName}
	_, err := resource.Apply(ctx, object.GetName(), object, options)

	return err
}

// markAsListed sets the inventory's annotation on an object.
func markAsListed(object *unstructured.Unstructured) error {
	annotations := map[string]string{inventoryAnnotation: inventoryName}
	maps.Copy(annotations, object.GetAnnotations())

	if annotations[inventoryAnnotation] != inventoryName {
		return errors.New("unexpected foreign inventory annotation")
	}

	object.SetAnnotations(annotations)

	return nil
}
