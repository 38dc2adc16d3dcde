package machine

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"
	discoverylisters "k8s.io/client-go/listers/discovery/v1"
)

// serviceTable has a cluster's Services and endpoints. Like Cilium's, it keeps its entries while the API is down.
type serviceTable struct {
	services  corelisters.ServiceLister
	endpoints discoverylisters.EndpointSliceLister
}

func isNodePort(port int) bool { return port >= 30000 && port <= 32767 }

// watchServices keeps a cluster's table up to date until ctx ends.
func (c *Clusters) watchServices(ctx context.Context, client kubernetes.Interface, cluster string) {
	informed := informers.NewSharedInformerFactory(client, 0)
	defer informed.Shutdown()

	table := serviceTable{informed.Core().V1().Services().Lister(), informed.Discovery().V1().EndpointSlices().Lister()}
	informed.Start(ctx.Done())
	informed.WaitForCacheSync(ctx.Done())

	if ctx.Err() == nil {
		c.tables.Store(cluster, table)
	}
}

// servesNodePort tells whether a node would forward the port to a ready pod on a running node.
func (b *Boot) servesNodePort(port int) bool {
	if !b.hasJoined() {
		return false
	}

	cluster := clusterKey(b.Config())
	stored, _ := b.env.Clusters.tables.Load(cluster)

	table, known := stored.(serviceTable)
	if !known {
		return false
	}

	backends := table.backends(port, b.Hostname())

	return slices.ContainsFunc(b.env.Clusters.boots(), func(other *Boot) bool {
		return other.hasJoined() && clusterKey(other.Config()) == cluster && backends[other.Hostname()]
	})
}

// backends returns the nodes with a ready pod that a node may use for a node port.
func (t serviceTable) backends(port int, node string) map[string]bool {
	nodes := map[string]bool{}
	services, _ := t.services.List(labels.Everything()) //nolint:errcheck // reads a cache

	for _, service := range services {
		if !slices.ContainsFunc(service.Spec.Ports, func(p corev1.ServicePort) bool { return int(p.NodePort) == port }) {
			continue
		}

		local := service.Spec.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal
		selector := labels.Set{discoveryv1.LabelServiceName: service.Name}.AsSelector()
		endpointSlices, _ := t.endpoints.EndpointSlices(service.Namespace).List(selector) //nolint:errcheck // reads a cache

		for _, slice := range endpointSlices {
			for _, endpoint := range slice.Endpoints {
				ready := endpoint.Conditions.Ready == nil || *endpoint.Conditions.Ready
				if ready && endpoint.NodeName != nil && (!local || *endpoint.NodeName == node) {
					nodes[*endpoint.NodeName] = true
				}
			}
		}
	}

	return nodes
}

// dialPod returns a connection that answers one HTTP request with an empty page.
func dialPod() net.Conn {
	client, pod := net.Pipe()

	go func() {
		defer pod.Close() //nolint:errcheck

		if _, err := http.ReadRequest(bufio.NewReader(pod)); err == nil {
			io.WriteString(pod, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n") //nolint:errcheck
		}
	}()

	return client
}
