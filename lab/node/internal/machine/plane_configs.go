package machine

import (
	"context"
	"fmt"
	"hash/crc32"

	"github.com/cosi-project/runtime/pkg/resource"
	"github.com/siderolabs/talos/pkg/machinery/config/config"
	"github.com/siderolabs/talos/pkg/machinery/constants"
	"github.com/siderolabs/talos/pkg/machinery/resources/k8s"

	"oxide.lab/node/internal/controlplane"
	"oxide.lab/node/internal/machineconfig"
)

// writePlaneConfigs writes the settings whose versions the static pods carry: `talosctl upgrade-k8s` waits for a pod
// with the version of the changed settings.
func (b *Boot) writePlaneConfigs(ctx context.Context) {
	cfg := b.Config()
	endpoint, network := cfg.K8sClusterConfig().ClusterEndpoint().String(), cfg.K8sNetworkConfig()
	pods, services := machineconfig.Texts(network.PodCIDRs()), machineconfig.Texts(network.ServiceCIDRs())

	cloud := ""
	if cfg.Cluster().ExternalCloudProvider().Enabled() {
		cloud = "external"
	}

	server := cfg.K8sAPIServerConfig()
	apiserver := k8s.NewAPIServerConfig(k8s.APIServerConfigID)
	*apiserver.TypedSpec() = k8s.APIServerConfigSpec{
		Image:                server.Image(),
		CloudProvider:        cloud,
		ControlPlaneEndpoint: endpoint,
		EtcdServers:          []string{"https://127.0.0.1:2379"},
		LocalPort:            server.APIPort(),
		ServiceCIDRs:         services,
		ExtraArgs:            argValues(server.ExtraArgs()),
		ExtraVolumes:         volumes(server.ExtraVolumes()),
		EnvironmentVariables: server.Env(),
		AdvertisedAddress:    "$(POD_IP)",
		Resources:            resources(server.Resources()),
	}
	b.put(ctx, apiserver)

	manager := cfg.K8sControllerManagerConfig()
	controllers := k8s.NewControllerManagerConfig(k8s.ControllerManagerConfigID)
	*controllers.TypedSpec() = k8s.ControllerManagerConfigSpec{
		Enabled:              manager.Enabled(),
		Image:                manager.Image(),
		CloudProvider:        cloud,
		PodCIDRs:             pods,
		ServiceCIDRs:         services,
		ExtraArgs:            argValues(manager.ExtraArgs()),
		ExtraVolumes:         volumes(manager.ExtraVolumes()),
		EnvironmentVariables: manager.Env(),
		Resources:            resources(manager.Resources()),
	}
	b.put(ctx, controllers)

	scheduler := cfg.K8sSchedulerConfig()
	scheduling := k8s.NewSchedulerConfig(k8s.SchedulerConfigID)
	*scheduling.TypedSpec() = k8s.SchedulerConfigSpec{
		Enabled:              scheduler.Enabled(),
		Image:                scheduler.Image(),
		ExtraArgs:            argValues(scheduler.ExtraArgs()),
		ExtraVolumes:         volumes(scheduler.ExtraVolumes()),
		EnvironmentVariables: scheduler.Env(),
		Resources:            resources(scheduler.Resources()),
		Config:               scheduler.Config(),
	}
	b.put(ctx, scheduling)

	b.writePlaneFiles(ctx, cfg)

	flannel, proxy, dns := cfg.K8sFlannelCNIConfig() != nil, cfg.K8sProxyConfig(), cfg.K8sCoreDNSConfig()
	manifests := k8s.NewBootstrapManifestsConfig()
	*manifests.TypedSpec() = k8s.BootstrapManifestsConfigSpec{
		Server:         endpoint,
		ClusterDomain:  network.DNSDomain(),
		PodCIDRs:       pods,
		ProxyEnabled:   proxy.Enabled(),
		ProxyImage:     proxy.Image(),
		CoreDNSEnabled: dns.Enabled(),
		CoreDNSImage:   dns.Image(),
		FlannelEnabled: flannel,
		CNIName:        constants.NoneCNI,
	}

	if flannel {
		manifests.TypedSpec().CNIName = constants.FlannelCNI
	}

	b.put(ctx, manifests)
}

// writePlaneFiles writes the settings that reach kube-apiserver as files.
func (b *Boot) writePlaneFiles(ctx context.Context, cfg config.Config) {
	admission := k8s.NewAdmissionControlConfig()
	for _, plugin := range cfg.K8sAdmissionControlPluginConfigs() {
		admission.TypedSpec().Config = append(admission.TypedSpec().Config,
			k8s.AdmissionPluginSpec{Name: plugin.Name(), Configuration: plugin.Configuration()})
	}

	b.put(ctx, admission)

	audit := k8s.NewAuditPolicyConfig()
	audit.TypedSpec().Config = cfg.K8sAuditPolicyConfig().Configuration()
	b.put(ctx, audit)

	authorization := k8s.NewAuthorizationConfig()
	authorization.TypedSpec().Image = cfg.K8sAPIServerConfig().Image()

	for _, authorizer := range cfg.K8sAuthorizerConfigs() {
		authorization.TypedSpec().Config = append(authorization.TypedSpec().Config,
			k8s.AuthorizationAuthorizersSpec{Type: authorizer.Type(), Name: authorizer.Name(), Webhook: authorizer.Webhook()})
	}

	b.put(ctx, authorization)
}

func argValues(args map[string][]string) map[string]k8s.ArgValues {
	values := make(map[string]k8s.ArgValues, len(args))
	for name, list := range args {
		values[name] = k8s.ArgValues{Values: list}
	}

	return values
}

func volumes(mounts []config.VolumeMount) []k8s.ExtraVolume {
	var found []k8s.ExtraVolume

	for _, mount := range mounts {
		found = append(found, k8s.ExtraVolume{
			Name: mount.Name(), HostPath: mount.HostPath(), MountPath: mount.MountPath(), ReadOnly: mount.ReadOnly(),
		})
	}

	return found
}

func resources(wanted config.Resources) k8s.Resources {
	found := k8s.Resources{Requests: map[string]string{}, Limits: map[string]string{}}

	for _, name := range []string{"cpu", "memory"} {
		for _, pair := range []struct{ from, to map[string]string }{
			{map[string]string{"cpu": wanted.CPURequests(), "memory": wanted.MemoryRequests()}, found.Requests},
			{map[string]string{"cpu": wanted.CPULimits(), "memory": wanted.MemoryLimits()}, found.Limits},
		} {
			if value := pair.from[name]; value != "" {
				pair.to[name] = value
			}
		}
	}

	return found
}

// podVersions are the annotations by which the kubelet tells revisions of a component's pod apart. As in Talos, only
// kube-apiserver follows the version of the files, and secrets change with the cluster's authorities alone.
func (b *Boot) podVersions(component string) map[string]string {
	// Talos counts the changes of the CAs, and restarts all three pods for each.
	secrets := fmt.Sprint(crc32.ChecksumIEEE(machineconfig.ClusterCAs(b.Config())))
	versions := map[string]string{constants.AnnotationStaticPodSecretsVersion: secrets}
	scheduler := b.versionOf(k8s.NewSchedulerConfig(k8s.SchedulerConfigID))

	switch component {
	case controlplane.APIServer:
		versions[constants.AnnotationStaticPodConfigVersion] = b.versionOf(k8s.NewAPIServerConfig(k8s.APIServerConfigID))
		versions[constants.AnnotationStaticPodConfigFileVersion] = b.versionOf(k8s.NewAdmissionControlConfig()) +
			b.versionOf(k8s.NewAuditPolicyConfig()) + b.versionOf(k8s.NewAuthorizationConfig())

		// Talos 1.13 counts the scheduler's settings among the files of kube-apiserver.
		if b.Version().Minor < 14 {
			versions[constants.AnnotationStaticPodConfigFileVersion] += scheduler
		}
	case controlplane.ControllerManager:
		versions[constants.AnnotationStaticPodConfigVersion] = b.versionOf(k8s.NewControllerManagerConfig(k8s.ControllerManagerConfigID))
	case controlplane.Scheduler:
		versions[constants.AnnotationStaticPodConfigVersion] = scheduler
	}

	return versions
}

func (b *Boot) versionOf(settings resource.Resource) string {
	res, err := b.State.Get(b.ctx, settings.Metadata())
	if err != nil {
		return "1"
	}

	return res.Metadata().Version().String()
}
