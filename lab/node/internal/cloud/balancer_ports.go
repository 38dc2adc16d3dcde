package cloud

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/hetznercloud/hcloud-go/v2/hcloud"
	corev1 "k8s.io/api/core/v1"
)

// syncAlgorithmAndRDNS changes the algorithm and the reverse names of a load balancer to what the Service chooses.
func (h *hetzner) syncAlgorithmAndRDNS(ctx context.Context, balancer *hcloud.LoadBalancer, service *corev1.Service) error {
	algorithm := hcloud.LoadBalancerAlgorithmType(h.stringOption(service, "algorithm-type", "ALGORITHM_TYPE", ""))
	if algorithm != "" && algorithm != balancer.Algorithm.Type {
		if err := await(ctx, h.client)(h.client.LoadBalancer.ChangeAlgorithm(ctx, balancer, hcloud.LoadBalancerChangeAlgorithmOpts{Type: algorithm})); err != nil {
			return err
		}
	}

	public := balancer.PublicNet
	for _, ptr := range []struct{ annotation, address, current string }{
		{"ipv4-rdns", public.IPv4.IP.String(), public.IPv4.DNSPtr},
		{"ipv6-rdns", public.IPv6.IP.String(), public.IPv6.DNSPtr},
	} {
		name := h.stringOption(service, ptr.annotation, "", "")
		if name == "" || name == ptr.current {
			continue
		}

		if err := await(ctx, h.client)(h.client.LoadBalancer.ChangeDNSPtr(ctx, balancer, ptr.address, &name)); err != nil {
			return err
		}
	}

	return nil
}

// syncPorts lets the load balancer listen to the ports of the Service, in the way that its annotations choose.
func (h *hetzner) syncPorts(ctx context.Context, balancer *hcloud.LoadBalancer, service *corev1.Service) error {
	others := map[int]bool{}
	for _, existing := range balancer.Services {
		others[existing.ListenPort] = true
	}

	for _, port := range service.Spec.Ports {
		listen := int(port.Port)

		options, err := h.portOptions(service, int(port.NodePort))
		if err != nil {
			return err
		}

		if !others[listen] {
			if err := await(ctx, h.client)(h.client.LoadBalancer.AddService(ctx, balancer, hcloud.LoadBalancerAddServiceOpts{
				Protocol: options.Protocol, ListenPort: &listen, DestinationPort: options.DestinationPort,
			})); err != nil {
				return err
			}
		}

		if err := await(ctx, h.client)(h.client.LoadBalancer.UpdateService(ctx, balancer, listen, options)); err != nil {
			return err
		}

		delete(others, listen)
	}

	for listen := range others {
		if err := await(ctx, h.client)(h.client.LoadBalancer.DeleteService(ctx, balancer, listen)); err != nil {
			return err
		}
	}

	return nil
}

func (h *hetzner) portOptions(service *corev1.Service, destination int) (hcloud.LoadBalancerUpdateServiceOpts, error) {
	var problem error

	protocol := h.stringOption(service, "protocol", "", "tcp")
	check := h.stringOption(service, "health-check-protocol", "", "")
	port := read(h.stringOption(service, "health-check-port", "", ""), strconv.Atoi, &problem)
	interval := read(h.stringOption(service, "health-check-interval", "HEALTH_CHECK_INTERVAL", ""), duration, &problem)
	timeout := read(h.stringOption(service, "health-check-timeout", "HEALTH_CHECK_TIMEOUT", ""), duration, &problem)
	retries := read(h.stringOption(service, "health-check-retries", "HEALTH_CHECK_RETRIES", ""), strconv.Atoi, &problem)

	// Without any wish, the port is all that is checked, whatever speaks there.
	otherwise := "tcp"
	if port != nil || interval != nil || timeout != nil || retries != nil {
		otherwise = protocol
	}

	options := hcloud.LoadBalancerUpdateServiceOpts{
		Protocol:        hcloud.LoadBalancerServiceProtocol(protocol),
		DestinationPort: &destination,
		Proxyprotocol:   new(h.boolOption(service, "uses-proxyprotocol", "USES_PROXYPROTOCOL")),
		HealthCheck: &hcloud.LoadBalancerUpdateServiceOptsHealthCheck{
			Protocol: hcloud.LoadBalancerServiceProtocol(cmp.Or(check, otherwise)),
			Port:     cmp.Or(port, &destination), Interval: interval, Timeout: timeout, Retries: retries,
		},
	}

	if options.HealthCheck.Protocol != hcloud.LoadBalancerServiceProtocolTCP {
		http := &hcloud.LoadBalancerUpdateServiceOptsHealthCheckHTTP{
			Domain: new(h.stringOption(service, "health-check-http-domain", "", "")),
			Path:   new(h.stringOption(service, "health-check-http-path", "", "/")),
		}
		if codes := h.stringOption(service, "http-status-codes", "", ""); codes != "" {
			http.StatusCodes = strings.Split(codes, ",")
		}

		options.HealthCheck.HTTP = http
	}

	return options, problem
}

// read turns the text of an annotation into a value; nil without a text.
func read[T any](text string, parse func(string) (T, error), problem *error) *T {
	if text == "" {
		return nil
	}

	value, err := parse(text)
	if err != nil {
		*problem = errors.Join(*problem, err)
	}

	return &value
}

// duration reads 15s, and 15 as seconds.
func duration(text string) (time.Duration, error) {
	if seconds, err := strconv.Atoi(text); err == nil {
		return time.Duration(seconds) * time.Second, nil
	}

	return time.ParseDuration(text)
}
