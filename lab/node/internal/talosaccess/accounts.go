// Package talosaccess gives pods access to the Talos API, as Talos does: for each of its own ServiceAccounts in Kubernetes
// it makes a Secret with credentials, if the machine config allows the namespace and the roles.
package talosaccess

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"slices"
	"time"

	siderox509 "github.com/siderolabs/crypto/x509"
	clientconfig "github.com/siderolabs/talos/pkg/machinery/client/config"
	"github.com/siderolabs/talos/pkg/machinery/config"
	"github.com/siderolabs/talos/pkg/machinery/config/generate/secrets"
	"github.com/siderolabs/talos/pkg/machinery/constants"
	"github.com/siderolabs/talos/pkg/machinery/role"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
)

// Endpoint is the name under which pods reach the Talos API of the control planes.
const Endpoint = constants.KubernetesTalosAPIServiceName + "." + constants.KubernetesTalosAPIServiceNamespace

const (
	lifetime = 6 * time.Hour
	renewal  = 5 * time.Hour
	issuedAt = "lab.oxide/issued-at"
)

var accountKind = schema.GroupVersionKind{
	Group: constants.ServiceAccountResourceGroup, Version: constants.ServiceAccountResourceVersion, Kind: constants.ServiceAccountResourceKind,
}

// Sync makes and renews the Secrets of all accounts. Why an account has none stands in its status.
func Sync(ctx context.Context, access *rest.Config, cfg config.Config) error {
	if cfg.K8sTalosAPIAccessConfig() == nil {
		return nil
	}

	objects, err := dynamic.NewForConfig(access)
	if err != nil {
		return err
	}

	client, err := kubernetes.NewForConfig(access)
	if err != nil {
		return err
	}

	accounts := objects.Resource(accountKind.GroupVersion().WithResource(constants.ServiceAccountResourcePlural))

	list, err := accounts.List(ctx, metav1.ListOptions{})
	if apierrors.IsNotFound(err) {
		// The definition is not served yet.
		return nil
	}

	if err != nil {
		return err
	}

	for i := range list.Items {
		account := &list.Items[i]

		reason, err := syncSecret(ctx, client, cfg, account)
		if err != nil {
			return err
		}

		if known, _, _ := unstructured.NestedString(account.Object, "status", "failureReason"); known == reason {
			continue
		}

		if err := unstructured.SetNestedField(account.Object, reason, "status", "failureReason"); err != nil {
			return err
		}

		if _, err := accounts.Namespace(account.GetNamespace()).Update(ctx, account, metav1.UpdateOptions{}); err != nil && !apierrors.IsConflict(err) {
			return err
		}
	}

	return nil
}

// syncSecret returns the reason why an account gets no Secret, in Talos' words; empty if it has one.
func syncSecret(ctx context.Context, client kubernetes.Interface, cfg config.Config, account *unstructured.Unstructured) (string, error) {
	secretsOf := client.CoreV1().Secrets(account.GetNamespace())

	secret, err := secretsOf.Get(ctx, account.GetName(), metav1.GetOptions{})
	missing := apierrors.IsNotFound(err)

	if err != nil && !missing {
		return "", err
	}

	if !missing && !metav1.IsControlledBy(secret, account) {
		return fmt.Sprintf("Secret already exists and is not managed by controller: %s/%s", account.GetNamespace(), account.GetName()), nil
	}

	names, _, _ := unstructured.NestedStringSlice(account.Object, "spec", "roles")
	roles, _ := role.Parse(names)

	if reason := refusal(cfg, account.GetNamespace(), names, roles); reason != "" {
		return reason, nil
	}

	ca := cfg.Machine().Security().IssuingCA()
	current := !missing && bytes.Contains(secret.Data[constants.TalosconfigFilename], base64.StdEncoding.AppendEncode(nil, ca.Crt))

	if issued, err := time.Parse(time.RFC3339, secret.Annotations[issuedAt]); current && err == nil && time.Since(issued) < renewal {
		return "", nil
	}

	data, err := talosconfig(ca, roles)
	if err != nil {
		return "", err
	}

	wanted := &corev1.Secret{
		ObjectMeta: metav1.ObjectMeta{
			Name:            account.GetName(),
			Annotations:     map[string]string{issuedAt: time.Now().Format(time.RFC3339)},
			OwnerReferences: []metav1.OwnerReference{*metav1.NewControllerRef(account, accountKind)},
		},
		Data: map[string][]byte{constants.TalosconfigFilename: data},
	}

	if missing {
		_, err = secretsOf.Create(ctx, wanted, metav1.CreateOptions{})
	} else {
		_, err = secretsOf.Update(ctx, wanted, metav1.UpdateOptions{})
	}

	// Another control plane may have been first.
	if apierrors.IsAlreadyExists(err) {
		return "", nil
	}

	return "", err
}

func refusal(cfg config.Config, namespace string, names []string, roles role.Set) string {
	if roles.Empty() {
		return "Roles not found"
	}

	allowed := cfg.K8sTalosAPIAccessConfig()
	if !slices.Contains(allowed.AllowedKubernetesNamespaces(), namespace) {
		return "Namespace is not allowed: " + namespace
	}

	refused := slices.DeleteFunc(names, func(name string) bool { return slices.Contains(allowed.AllowedRoles(), name) })
	if len(refused) > 0 {
		return fmt.Sprintf("Roles not allowed: %v", refused)
	}

	return ""
}

func talosconfig(ca *siderox509.PEMEncodedCertificateAndKey, roles role.Set) ([]byte, error) {
	client, err := secrets.NewAdminCertificateAndKey(time.Now(), ca, roles, lifetime)
	if err != nil {
		return nil, err
	}

	return clientconfig.NewConfig("default", []string{Endpoint}, ca.Crt, client).Bytes()
}
