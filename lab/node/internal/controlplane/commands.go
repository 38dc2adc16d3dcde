// Package controlplane runs the real Kubernetes control plane of one node with the certificates and the flags that
// its machine config gives.
package controlplane

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/blang/semver/v4"
	"github.com/siderolabs/talos/pkg/machinery/config/config"

	"oxide.lab/node/internal/etcd"
	"oxide.lab/node/internal/machineconfig"
)

// Names of the components; also of their static pods.
const (
	APIServer         = "kube-apiserver"
	ControllerManager = "kube-controller-manager"
	Scheduler         = "kube-scheduler"
)

// Plane is the Kubernetes control plane of one node.
type Plane struct {
	// Dir holds certificates and configuration.
	Dir    string
	LogDir string
	// KubernetesDir holds the binaries: <version>/<component>.
	KubernetesDir string
	// Wire is the loopback address that the components listen on.
	Wire string
	// NodeIP is the address that kube-apiserver advertises.
	NodeIP    string
	Hostname  string
	Addresses []string
	EtcdPKI   etcd.PKI
	EtcdURL   string
	// Talos is the version of the node's system.
	Talos semver.Version
}

// Command is how a component is started.
type Command struct {
	Component string
	Image     string
	Path      string
	Args      []string
	// Probe is the URL that has to answer before the pod is ready; empty for kube-apiserver.
	Probe string
	// Restart differs between two commands if and only if the component must be restarted.
	Restart string
}

// Render writes all files and returns the commands.
func (p *Plane) Render(cfg config.Config) ([]Command, error) {
	if err := p.writeSecrets(cfg); err != nil {
		return nil, err
	}

	apiserver, err := p.apiServer(cfg)
	if err != nil {
		return nil, err
	}

	commands := []Command{apiserver}

	if cfg.K8sControllerManagerConfig().Enabled() {
		commands = append(commands, p.controllerManager(cfg))
	}

	if cfg.K8sSchedulerConfig().Enabled() {
		scheduler, err := p.scheduler(cfg)
		if err != nil {
			return nil, err
		}

		commands = append(commands, scheduler)
	}

	return commands, nil
}

func (p *Plane) apiServer(cfg config.Config) (Command, error) {
	server, accounts := cfg.K8sAPIServerConfig(), cfg.K8sServiceAccountConfig()

	plugins := []any{}
	for _, plugin := range cfg.K8sAdmissionControlPluginConfigs() {
		plugins = append(plugins, map[string]any{"name": plugin.Name(), "configuration": plugin.Configuration()})
	}

	admission, err := p.writeJSON("admission-control-config.yaml", map[string]any{
		"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration", "plugins": plugins,
	})
	if err != nil {
		return Command{}, err
	}

	args := map[string]string{
		"admission-control-config-file":      p.path("admission-control-config.yaml"),
		"advertise-address":                  p.NodeIP,
		"allow-privileged":                   "true",
		"anonymous-auth":                     "false",
		"api-audiences":                      strings.Join(accounts.APIAudiences(), ","),
		"authorization-mode":                 "Node,RBAC",
		"bind-address":                       p.Wire,
		"client-ca-file":                     p.path("ca.crt"),
		"enable-admission-plugins":           "NodeRestriction",
		"enable-bootstrap-token-auth":        "true",
		"encryption-provider-config":         p.path("encryptionconfig.yaml"),
		"endpoint-reconciler-type":           "lease",
		"etcd-cafile":                        p.EtcdPKI.CA(),
		"etcd-certfile":                      p.EtcdPKI.ClientCert(),
		"etcd-keyfile":                       p.EtcdPKI.ClientKey(),
		"etcd-servers":                       p.EtcdURL,
		"kubelet-client-certificate":         p.path("apiserver-kubelet-client.crt"),
		"kubelet-client-key":                 p.path("apiserver-kubelet-client.key"),
		"kubelet-preferred-address-types":    "InternalIP,ExternalIP,Hostname",
		"profiling":                          "false",
		"proxy-client-cert-file":             p.path("front-proxy-client.crt"),
		"proxy-client-key-file":              p.path("front-proxy-client.key"),
		"requestheader-allowed-names":        "front-proxy-client",
		"requestheader-client-ca-file":       p.path("aggregator-ca.crt"),
		"requestheader-extra-headers-prefix": "X-Remote-Extra-",
		"requestheader-group-headers":        "X-Remote-Group",
		"requestheader-username-headers":     "X-Remote-User",
		"secure-port":                        "6443",
		"service-account-issuer":             strings.Join(append([]string{accounts.IssuerURL()}, accounts.AcceptedIssuers()...), repeated),
		"service-account-key-file":           p.path("service-account.pub"),
		"service-account-signing-key-file":   p.path("service-account.key"),
		"service-cluster-ip-range":           strings.Join(machineconfig.Texts(cfg.K8sNetworkConfig().ServiceCIDRs()), ","),
		"shutdown-delay-duration":            "0s",
		"tls-cert-file":                      p.path("apiserver.crt"),
		"tls-min-version":                    "VersionTLS12",
		"tls-private-key-file":               p.path("apiserver.key"),
	}

	var authentication, authorization []byte

	if server.UseAuthenticationConfig() && cfg.K8sAuthenticationConfig() != nil {
		settings := map[string]any{}
		maps.Copy(settings, cfg.K8sAuthenticationConfig().Configuration())
		settings["apiVersion"], settings["kind"] = "apiserver.config.k8s.io/v1beta1", "AuthenticationConfiguration"

		delete(args, "anonymous-auth")

		args["authentication-config"] = p.path("authentication-config.yaml")

		authentication, err = p.writeJSON("authentication-config.yaml", settings)
		if err != nil {
			return Command{}, err
		}
	}

	if authorizers := cfg.K8sAuthorizerConfigs(); len(authorizers) > 0 {
		list := []any{}

		for _, authorizer := range authorizers {
			entry := map[string]any{"type": authorizer.Type(), "name": authorizer.Name()}
			if len(authorizer.Webhook()) > 0 {
				entry["webhook"] = authorizer.Webhook()
			}

			list = append(list, entry)
		}

		for _, kind := range []string{"RBAC", "Node"} {
			missing := !slices.ContainsFunc(authorizers, func(a config.K8sAuthorizerConfig) bool { return a.Type() == kind })
			if missing && server.InjectDefaultAuthorizers() {
				list = append([]any{map[string]any{"type": kind, "name": strings.ToLower(kind)}}, list...)
			}
		}

		delete(args, "authorization-mode")

		args["authorization-config"] = p.path("authorization-config.yaml")

		authorization, err = p.writeJSON("authorization-config.yaml", map[string]any{
			"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthorizationConfiguration", "authorizers": list,
		})
		if err != nil {
			return Command{}, err
		}
	}

	additive := []string{"enable-admission-plugins", "feature-gates", "authorization-mode"}
	merge(args, server.ExtraArgs(), additive, apiServerFixed)

	encryption, err := encryptionConfig(cfg)
	if err != nil {
		return Command{}, err
	}

	return p.command(APIServer, server.Image(), args, admission, authentication, authorization, encryption,
		machineconfig.IssuingCA(cfg).Crt, cfg.K8sAggregatorCAConfig().IssuingCA().Crt), nil
}

// apiServerFixed are flags that the machine config cannot change, or that have no meaning here (audit logs).
var apiServerFixed = []string{
	"etcd-servers", "client-ca-file", "requestheader-client-ca-file", "proxy-client-cert-file", "proxy-client-key-file",
	"encryption-provider-config", "etcd-cafile", "etcd-certfile", "etcd-keyfile", "kubelet-client-certificate",
	"kubelet-client-key", "service-account-key-file", "service-account-signing-key-file", "tls-cert-file",
	"tls-private-key-file", "authorization-config", "bind-address", "secure-port", "audit-log-path", "audit-policy-file",
	"advertise-address",
}

// controllerManager serves with the certificate of the API server, and so does the scheduler: a key of their own, as Talos lets
// them make, would cost half the processor time of their start.
func (p *Plane) controllerManager(cfg config.Config) Command {
	manager, network := cfg.K8sControllerManagerConfig(), cfg.K8sNetworkConfig()
	args := map[string]string{
		"allocate-node-cidrs":              "true",
		"authentication-kubeconfig":        p.path("controller-manager.kubeconfig"),
		"authorization-kubeconfig":         p.path("controller-manager.kubeconfig"),
		"bind-address":                     p.Wire,
		"cluster-cidr":                     strings.Join(machineconfig.Texts(network.PodCIDRs()), ","),
		"cluster-signing-cert-file":        p.path("issuing-ca.crt"),
		"cluster-signing-key-file":         p.path("issuing-ca.key"),
		"configure-cloud-routes":           "false",
		"controllers":                      "*,tokencleaner",
		"kubeconfig":                       p.path("controller-manager.kubeconfig"),
		"leader-elect":                     "true",
		"profiling":                        "false",
		"root-ca-file":                     p.path("issuing-ca.crt"),
		"service-account-private-key-file": p.path("service-account.key"),
		"service-cluster-ip-range":         strings.Join(machineconfig.Texts(network.ServiceCIDRs()), ","),
		"tls-cert-file":                    p.path("apiserver.crt"),
		"tls-min-version":                  "VersionTLS13",
		"tls-private-key-file":             p.path("apiserver.key"),
		"use-service-account-credentials":  "true",
	}

	if cfg.Cluster().ExternalCloudProvider().Enabled() {
		args["cloud-provider"] = "external"
	}

	if p.Talos.GE(semver.MustParse("1.14.0")) {
		args["node-cidr-mask-size-ipv4"] = strconv.Itoa(network.NodeCIDRMaskSizeIPv4())
	}

	merge(args, manager.ExtraArgs(), []string{"controllers", "service-cluster-ip-range"}, []string{
		"cluster-signing-cert-file", "cluster-signing-key-file", "authentication-kubeconfig", "authorization-kubeconfig",
		"kubeconfig", "root-ca-file", "service-account-private-key-file", "bind-address",
	})

	command := p.command(ControllerManager, manager.Image(), args, machineconfig.IssuingCA(cfg).Crt)
	command.Probe = "https://" + p.Wire + ":10257/healthz"

	return command
}

func (p *Plane) scheduler(cfg config.Config) (Command, error) {
	scheduler := cfg.K8sSchedulerConfig()

	settings := map[string]any{}
	for key, value := range scheduler.Config() {
		settings[key] = value
	}

	settings["apiVersion"] = "kubescheduler.config.k8s.io/v1"
	settings["kind"] = "KubeSchedulerConfiguration"
	settings["clientConnection"] = map[string]any{"kubeconfig": p.path("scheduler.kubeconfig")}

	file, err := p.writeJSON("scheduler-config.yaml", settings)
	if err != nil {
		return Command{}, err
	}

	args := map[string]string{
		"authentication-kubeconfig":              p.path("scheduler.kubeconfig"),
		"authentication-tolerate-lookup-failure": "false",
		"authorization-kubeconfig":               p.path("scheduler.kubeconfig"),
		"bind-address":                           p.Wire,
		"config":                                 p.path("scheduler-config.yaml"),
		"leader-elect":                           "true",
		"profiling":                              "false",
		"tls-cert-file":                          p.path("apiserver.crt"),
		"tls-min-version":                        "VersionTLS13",
		"tls-private-key-file":                   p.path("apiserver.key"),
	}
	merge(args, scheduler.ExtraArgs(), nil, []string{
		"kubeconfig", "authentication-kubeconfig", "authorization-kubeconfig", "config", "bind-address",
	})

	command := p.command(Scheduler, scheduler.Image(), args, file, machineconfig.IssuingCA(cfg).Crt)
	command.Probe = "https://" + p.Wire + ":10259/readyz"

	return command, nil
}

// repeated stands between the values of a flag that is given several times.
const repeated = "\n"

// merge lays the config's extra arguments over the defaults: additive ones are joined, fixed ones are left alone.
func merge(args map[string]string, extra map[string][]string, additive, fixed []string) {
	for name, values := range extra {
		switch {
		case slices.Contains(fixed, name):
		case slices.Contains(additive, name):
			args[name] = union(append([]string{args[name]}, values...))
		default:
			args[name] = strings.Join(values, repeated)
		}
	}
}

// union joins comma-separated lists without blank or repeated items, as Talos does (pkg/argsbuilder).
func union(lists []string) string {
	var items []string

	for item := range strings.SplitSeq(strings.Join(lists, ","), ",") {
		if item = strings.TrimSpace(item); item != "" && !slices.Contains(items, item) {
			items = append(items, item)
		}
	}

	return strings.Join(items, ",")
}

func (p *Plane) command(component, image string, args map[string]string, files ...[]byte) Command {
	version := machineconfig.Tag(image)

	flags := make([]string, 0, len(args))
	for _, name := range slices.Sorted(maps.Keys(args)) {
		for value := range strings.SplitSeq(args[name], repeated) {
			flags = append(flags, "--"+name+"="+value)
		}
	}

	restart := version + strings.Join(flags, "\n")
	for _, file := range files {
		restart += string(file)
	}

	return Command{
		Component: component,
		Image:     image,
		Path:      filepath.Join(p.KubernetesDir, version, component),
		Args:      flags,
		Restart:   restart,
	}
}

// Available returns an error if the lab has no binary of the wanted version: the image cannot be pulled. A pull lasts
// until the binary is installed.
func (c *Command) Available() error {
	if current := install(c.Path); current != nil {
		<-current.done

		return current.err
	}

	if _, err := os.Stat(c.Path); err == nil {
		return nil
	}

	versions, _ := filepath.Glob(filepath.Join(filepath.Dir(filepath.Dir(c.Path)), "v*")) //nolint:errcheck // constant pattern
	for i := range versions {
		versions[i] = filepath.Base(versions[i])
	}

	return fmt.Errorf("failed to pull image %q: the lab has no such version (it has: %s)", c.Image, strings.Join(versions, ", "))
}

func (p *Plane) writeJSON(name string, value any) ([]byte, error) {
	data, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}

	return data, p.write(name, data)
}
