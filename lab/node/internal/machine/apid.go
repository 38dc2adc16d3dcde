package machine

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	siderox509 "github.com/siderolabs/crypto/x509"
	"github.com/siderolabs/talos/pkg/machinery/config/config"
	"github.com/siderolabs/talos/pkg/machinery/constants"

	"oxide.lab/node/internal/fabric"
	"oxide.lab/node/internal/machineconfig"
	"oxide.lab/node/internal/talosaccess"
)

// apiCerts is the node's certificate for the Talos API.
type apiCerts struct {
	mu          sync.Mutex
	key         string
	certificate *tls.Certificate
	pool        *x509.CertPool
	// issuer has signed the certificate, and accepted is the bundle in pool. A worker keeps what trustd has answered
	// until its own CAs or names change.
	issuer, accepted string
}

// AcceptsAPI tells whether the node's Talos API and that of a peer accept each other's certificates.
func (b *Boot) AcceptsAPI(peer *Boot) bool {
	issuer, accepted := b.apiTrust()
	peerIssuer, peerAccepted := peer.apiTrust()

	return issuer != "" && peerIssuer != "" && strings.Contains(accepted, peerIssuer) && strings.Contains(peerAccepted, issuer)
}

func (b *Boot) apiTrust() (issuer, accepted string) {
	b.certs.mu.Lock()
	defer b.certs.mu.Unlock()

	return b.certs.issuer, b.certs.accepted
}

// AdmitsPods tells whether pods may use the node's API, under the name of a Service.
func (b *Boot) AdmitsPods() bool {
	cfg := b.Config()

	return machineconfig.IsControlPlane(cfg) && cfg.K8sTalosAPIAccessConfig() != nil
}

// apiNames are the names of the API's certificate, as Talos computes them.
func (b *Boot) apiNames() (names []string, ips []net.IP) {
	all := append([]string{b.Hostname(), "127.0.0.1"}, b.Config().Machine().Security().CertSANs()...)
	for _, addr := range b.Addresses() {
		all = append(all, addr.String())
	}

	if b.AdmitsPods() {
		all = append(all, constants.KubernetesTalosAPIServiceName, talosaccess.Endpoint)
	}

	slices.Sort(all)

	for _, name := range slices.Compact(all) {
		if addr, err := netip.ParseAddr(name); err == nil {
			ips = append(ips, addr.AsSlice())
		} else if name != "" {
			names = append(names, name)
		}
	}

	return names, ips
}

// issuer is the config whose CA signs the node's certificate: its own on a control plane; on a worker that of a control
// plane behind the cluster endpoint whose trustd accepts the worker's token.
func (b *Boot) issuer() (config.Config, error) {
	security := b.Config().Machine().Security()
	if machineconfig.IsControlPlane(b.Config()) {
		if !machineconfig.HasKey(security.IssuingCA()) {
			return nil, errors.New("machine.ca has no key in the machine config")
		}

		return b.Config(), nil
	}

	machines, err := b.routes(fabric.PortTrustd)
	if err != nil {
		return nil, fmt.Errorf("failed to sign API server CSR: trustd: %w", err)
	}

	for _, m := range machines {
		boot := m.Boot()
		if boot == nil || boot.Config() == nil {
			continue
		}

		offered := boot.Config().Machine().Security()
		accepted := string(machineconfig.AcceptedCAs(b.Config()))

		switch ca := offered.IssuingCA(); {
		case !machineconfig.HasKey(ca) || !strings.Contains(accepted, string(ca.Crt)):
			err = errors.New("tls: failed to verify certificate: x509: certificate signed by unknown authority (machine.ca differs)")
		case offered.Token() != security.Token():
			err = errors.New("rpc error: code = Unauthenticated desc = invalid token (machine.token differs)")
		default:
			return boot.Config(), nil
		}

		err = fmt.Errorf("failed to sign API server CSR: trustd of %s: %w", boot.Hostname(), err)
	}

	return nil, err
}

// mintAPI makes the certificate anew if what it depends on has changed.
func (b *Boot) mintAPI() error {
	names, ips := b.apiNames()
	key := fmt.Sprint(names, ips, string(machineconfig.AcceptedCAs(b.Config())))

	b.certs.mu.Lock()
	defer b.certs.mu.Unlock()

	if b.certs.certificate != nil && b.certs.key == key {
		return nil
	}

	issuer, err := b.issuer()
	if err != nil {
		return err
	}

	ca, accepted := issuer.Machine().Security().IssuingCA(), machineconfig.AcceptedCAs(issuer)

	authority, err := siderox509.NewCertificateAuthorityFromCertificateAndKey(ca)
	if err != nil {
		return fmt.Errorf("failed to parse CA certificate: %w", err)
	}

	pair, err := siderox509.NewKeyPair(authority,
		siderox509.IPAddresses(ips), siderox509.DNSNames(names), siderox509.CommonName(b.Hostname()),
		siderox509.NotAfter(time.Now().Add(siderox509.DefaultCertificateValidityDuration)),
		siderox509.KeyUsage(x509.KeyUsageDigitalSignature),
		siderox509.ExtKeyUsage([]x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}))
	if err != nil {
		return fmt.Errorf("failed to generate API server cert: %w", err)
	}

	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(accepted)

	b.certs.key, b.certs.certificate, b.certs.pool = key, pair.Certificate, pool
	b.certs.issuer, b.certs.accepted = string(ca.Crt), string(accepted)

	return nil
}

// APITLS is the TLS configuration of the API as of now. In maintenance mode the certificate is self-signed and clients
// need none.
func (b *Boot) APITLS() (*tls.Config, error) {
	if b.Maintenance() {
		return b.maintenanceTLS()
	}

	b.certs.mu.Lock()
	defer b.certs.mu.Unlock()

	if b.certs.certificate == nil {
		return nil, errors.New("no API certificate yet")
	}

	return &tls.Config{
		Certificates: []tls.Certificate{*b.certs.certificate},
		ClientAuth:   tls.RequireAndVerifyClientCert,
		ClientCAs:    b.certs.pool,
		MinVersion:   tls.VersionTLS13,
		NextProtos:   []string{"h2"},
	}, nil
}

func (b *Boot) maintenanceTLS() (*tls.Config, error) {
	b.certs.mu.Lock()
	defer b.certs.mu.Unlock()

	if b.certs.certificate == nil || b.certs.key != "maintenance" {
		authority, err := siderox509.NewSelfSignedCertificateAuthority(siderox509.ECDSA(true))
		if err != nil {
			return nil, err
		}

		var ips []net.IP
		for _, addr := range b.Addresses() {
			ips = append(ips, addr.AsSlice())
		}

		pair, err := siderox509.NewKeyPair(authority, siderox509.IPAddresses(ips), siderox509.CommonName("maintenance-service.talos.dev"),
			siderox509.NotAfter(time.Now().Add(siderox509.DefaultCertificateValidityDuration)))
		if err != nil {
			return nil, err
		}

		b.certs.certificate, b.certs.key = pair.Certificate, "maintenance"
	}

	return &tls.Config{Certificates: []tls.Certificate{*b.certs.certificate}, MinVersion: tls.VersionTLS13, NextProtos: []string{"h2"}}, nil
}

// runAPI gets the certificate and serves; later it keeps the certificate in line with config and addresses.
func (b *Boot) runAPI(ctx context.Context) {
	b.Services.Set("apid", ServiceWaiting, "Waiting for api certificates")

	serving := false

	for {
		change := b.changed.Wait()
		err := b.mintAPI()

		if err == nil && !serving {
			serving = true

			b.serve()
		}

		if err != nil {
			b.setWaitReason("apid", err.Error())
		} else {
			b.setWaitReason("apid", "")
		}

		if !b.waitOn(ctx, change, 3*time.Second) {
			return
		}
	}
}

func (b *Boot) serve() {
	if err := b.api.Serve(); err != nil {
		b.setWaitReason("apid", err.Error())

		return
	}

	b.mu.Lock()
	b.serving = true
	b.mu.Unlock()

	b.machine.Note("apid", "Talos API answers")

	if !b.Maintenance() {
		b.Services.Set("apid", ServiceRunning, started("apid", 1900))
		b.Services.SetHealth("apid", true, "Health check successful")
	}

	b.changed.Notify()
}
