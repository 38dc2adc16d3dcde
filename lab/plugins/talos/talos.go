// Package talos holds the resources and functions of the Talos provider.
package talos

import (
	"context"
	"fmt"

	"github.com/pulumi/pulumi/sdk/v3/go/common/resource"
	"github.com/siderolabs/talos/pkg/machinery/config"

	"oxide.lab/plugins/internal/provider"
	"oxide.lab/plugins/internal/schema"
)

// Version is that of the official plugin whose behaviour is followed. The other two are the defaults of its Talos library.
const (
	Version           = "0.8.1"
	defaultTalos      = "v1.13.0"
	defaultKubernetes = "1.36.0"
)

// Spec returns the provider, with what Oxide and its benchmark use of the official one.
func Spec() *provider.Spec {
	return &provider.Spec{
		Name:    "talos",
		Version: Version,
		Config:  schema.Properties{"imageFactoryUrl": schema.Opt(schema.String)},
		Resources: map[string]*provider.Resource{
			"talos:machine/secrets:Secrets":       secretsResource(),
			"talos:machine/bootstrap:Bootstrap":   bootstrapResource(),
			"talos:cluster/kubeconfig:Kubeconfig": kubeconfigResource(),
		},
		Functions: map[string]*provider.Function{
			"talos:machine/getConfiguration:getConfiguration": configurationFunction(),
			"talos:client/getConfiguration:getConfiguration":  clientFunction(),
		},
	}
}

func failed(title string, err error) error {
	return &provider.Summary{Title: title, Detail: err.Error()}
}

func checkContract(value resource.PropertyValue) error {
	if _, err := config.ParseContractFromVersion(value.StringValue()); err != nil {
		return fmt.Errorf("Invalid version: %w", err) //nolint:staticcheck // shown as a sentence
	}
	return nil
}

// clientConfiguration describes the certificates with which a client shows who it is.
func clientConfiguration(kind func(schema.Kind) *schema.Property) schema.Properties {
	return schema.Properties{
		"caCertificate":     kind(schema.String),
		"clientCertificate": kind(schema.String),
		"clientKey":         kind(schema.String).AsSecret(),
	}
}

func timeouts(keys ...string) *schema.Property {
	fields := schema.Properties{}
	for _, key := range keys {
		fields[key] = schema.Opt(schema.String).Checked(checkDuration)
	}
	return schema.Opt(schema.Object).With(fields)
}

// unchanged is the Read of resources that nothing can be learned about.
func unchanged(_ context.Context, id string, state resource.PropertyMap) (string, resource.PropertyMap, error) {
	if len(state) == 0 {
		return id, nil, &provider.Summary{
			Title: "Resource Import Not Implemented",
			Detail: "This resource does not support import. Please contact the provider developer for " +
				"additional information.",
		}
	}
	return id, state, nil
}

func noopDelete(context.Context, string, *provider.Operation) error { return nil }

// planEndpoint lets the endpoint follow the node where the program names none.
func planEndpoint(plan *provider.Planned) {
	if _, given := plan.Inputs["endpoint"]; !given {
		if node, ok := plan.Inputs["node"]; ok {
			plan.Plan["endpoint"] = node
		}
	}
}
