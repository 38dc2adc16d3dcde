package machine

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log"
	"net"
	"path/filepath"
	"sync"

	"github.com/siderolabs/talos/pkg/machinery/config"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"oxide.lab/node/internal/cloud"
	"oxide.lab/node/internal/controlplane"
	"oxide.lab/node/internal/fabric"
	"oxide.lab/node/internal/hardware"
	"oxide.lab/node/internal/kwok"
	"oxide.lab/node/internal/machineconfig"
	"oxide.lab/node/internal/programs"
)

// Clusters runs what plays the containers of each Kubernetes cluster that has a live API server: one kwok, and Hetzner's
// controllers where their pods run.
type Clusters struct {
	env    *Env
	signal chan struct{}
	// tables has a serviceTable for each clusterKey.
	tables sync.Map

	mu      sync.Mutex
	running map[string]*clusterRun
}

type clusterRun struct {
	cancel context.CancelFunc
	done   chan struct{}
}

// NewClusters makes the keeper of clusters; Run does its work.
func NewClusters(env *Env) *Clusters {
	return &Clusters{env: env, signal: make(chan struct{}, 1), running: map[string]*clusterRun{}}
}

// Refresh makes it look again.
func (c *Clusters) Refresh() {
	select {
	case c.signal <- struct{}{}:
	default:
	}
}

// Run starts and stops kwoks until ctx ends and all are gone.
func (c *Clusters) Run(ctx context.Context) {
	for {
		c.reconcile(ctx)

		select {
		case <-ctx.Done():
			c.stopExcept(nil)

			return
		case <-c.signal:
		}
	}
}

// boots are the running boots of all emulated machines.
func (c *Clusters) boots() []*Boot {
	var boots []*Boot

	for _, host := range c.env.Fabric.Hosts() {
		if emulated, is := host.(*Machine); is && emulated.Boot() != nil {
			boots = append(boots, emulated.Boot())
		}
	}

	return boots
}

// plane is a machine that may run a kube-apiserver.
type plane interface {
	fabric.Host
	// Plane is its machine config while it does; nil otherwise.
	Plane() config.Provider
}

// planes are the machines with a live kube-apiserver, and their configs.
func (c *Clusters) planes() map[plane]config.Provider {
	found := map[plane]config.Provider{}

	for _, host := range c.env.Fabric.Hosts() {
		if controlPlane, ok := host.(plane); ok {
			if cfg := controlPlane.Plane(); cfg != nil {
				found[controlPlane] = cfg
			}
		}
	}

	return found
}

// issuerKey groups API servers by the CA that issues their certificates. After a rotation, the clients start anew.
func issuerKey(cfg config.Config) string {
	return string(machineconfig.IssuingCA(cfg).Crt)
}

func (c *Clusters) reconcile(ctx context.Context) {
	wanted := map[string]config.Provider{}
	proxies := map[string]string{}

	for controlPlane, cfg := range c.planes() {
		wanted[issuerKey(cfg)] = cfg
		proxies[issuerKey(cfg)] = c.proxy(controlPlane.Hardware())
	}

	c.stopExcept(wanted)

	c.mu.Lock()
	defer c.mu.Unlock()

	for key, cfg := range wanted {
		if c.running[key] != nil {
			continue
		}

		running, cancel := context.WithCancel(ctx)
		entry := &clusterRun{cancel: cancel, done: make(chan struct{})}
		c.running[key] = entry

		name := fmt.Sprintf("%x", sha256.Sum256([]byte(key)))[:12]
		settings := kwok.Cluster{
			Dir:     filepath.Join(c.env.StateDir, "clusters", name),
			LogFile: filepath.Join(c.env.StateDir, "clusters", name, "kwok.log"),
			Binary:  filepath.Join(c.env.BinDir, "kwok"),
			CA:      machineconfig.IssuingCA(cfg),
			PodCIDR: cfg.K8sNetworkConfig().PodCIDRs()[0].String(),
			Dial:    func(ctx context.Context) (net.Conn, error) { return c.dial(ctx, key) },
		}

		var parts sync.WaitGroup

		parts.Go(func() {
			if c.env.Containers {
				return
			}

			if err := kwok.Run(running, settings); err != nil {
				log.Printf("kwok: %s", err)
			}
		})
		parts.Go(func() {
			if err := c.runPods(running, clusterKey(cfg), settings, programs.Cluster{
				BinDir: c.env.BinDir, Dir: filepath.Join(settings.Dir, "pods"), Proxy: proxies[key],
			}); err != nil {
				log.Printf("pods: %s", err)
			}
		})

		go func() {
			defer close(entry.done)

			parts.Wait()
		}()
	}
}

// proxy is the way into a server's network.
func (c *Clusters) proxy(server hardware.Server) string {
	for _, net := range server.Private {
		return fmt.Sprintf("http://%d@%s", net.NetworkID, c.env.VPN)
	}

	return ""
}

// runPods plays the pods that kwok does not.
func (c *Clusters) runPods(ctx context.Context, id string, cluster kwok.Cluster, nodes programs.Cluster) error {
	certificate, err := controlplane.AdminCertificate(cluster.CA, "pods")
	if err != nil {
		return err
	}

	access := &rest.Config{
		Host: "https://localhost:6443",
		Dial: func(ctx context.Context, _, _ string) (net.Conn, error) { return cluster.Dial(ctx) },
		TLSClientConfig: rest.TLSClientConfig{
			ServerName: "localhost", CAData: cluster.CA.Crt, CertData: certificate.Crt, KeyData: certificate.Key,
		},
		QPS:   50,
		Burst: 100,
	}

	client, err := kubernetes.NewForConfig(access)
	if err != nil {
		return err
	}

	informed := informers.NewSharedInformerFactoryWithOptions(client, 0, informers.WithNamespace(metav1.NamespaceSystem))
	pods := informed.Core().V1().Pods().Lister()
	informed.Start(ctx.Done())

	var parts sync.WaitGroup

	parts.Go(func() { cloud.Run(ctx, access, client, pods) })
	parts.Go(func() { programs.Run(ctx, client, pods, nodes) })
	parts.Go(func() { c.watchServices(ctx, client, id) })
	parts.Wait()
	informed.Shutdown()

	return nil
}

func (c *Clusters) stopExcept(wanted map[string]config.Provider) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for key, entry := range c.running {
		if wanted[key] == nil {
			entry.cancel()
			<-entry.done
			delete(c.running, key)
		}
	}
}

// dial connects to any API server of a cluster.
func (c *Clusters) dial(ctx context.Context, key string) (net.Conn, error) {
	failure := errors.New("no live API server")

	for controlPlane, cfg := range c.planes() {
		if issuerKey(cfg) != key {
			continue
		}

		conn, err := controlPlane.Dial(ctx, fabric.PortKubernetes)
		if err == nil {
			return conn, nil
		}

		failure = err
	}

	return nil, failure
}
