package machine

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/hetznercloud/hcloud-go/v2/hcloud"
	"github.com/siderolabs/talos/pkg/machinery/config/config"

	"oxide.lab/node/internal/hardware"
	"oxide.lab/node/internal/machineconfig"
)

// hetznerVariable names the variable with the address of Hetzner's API, which real nodes know by heart.
const hetznerVariable = "LAB_HETZNER"

// vipInterval is the pause between two looks at who holds the virtual addresses.
const vipInterval = time.Second

// virtualIP is an address that the control planes of a cluster hand on by Hetzner's API.
type virtualIP struct {
	address netip.Addr
	token   string
}

// virtualIPs are those of a config, in its older and its newer form.
func virtualIPs(cfg config.Config) []virtualIP {
	var found []virtualIP

	if cfg.Machine() != nil {
		for _, device := range cfg.Machine().Network().Devices() {
			if vip := device.VIPConfig(); vip != nil && vip.HCloud() != nil {
				if address, err := netip.ParseAddr(vip.IP()); err == nil {
					found = append(found, virtualIP{address, vip.HCloud().APIToken()})
				}
			}
		}
	}

	for _, document := range cfg.NetworkVirtualIPConfigs() {
		if vip, ok := document.(config.NetworkHCloudVIPConfig); ok {
			found = append(found, virtualIP{vip.VIP(), vip.HCloudAPIToken()})
		}
	}

	return found
}

// holdVirtualIPs takes the private virtual addresses of the config whenever no control plane with a running etcd has them.
// Floating addresses carry no traffic in the lab.
func (b *Boot) holdVirtualIPs(ctx context.Context) {
	for ; ctx.Err() == nil; pause(ctx, vipInterval) {
		if !machineconfig.IsControlPlane(b.Config()) {
			return
		}

		var failure error

		for _, vip := range virtualIPs(b.Config()) {
			if vip.address.IsPrivate() && b.shouldAcquire(vip.address) {
				failure = errors.Join(failure, b.acquire(ctx, vip))
			}
		}

		if message := ""; ctx.Err() == nil {
			if failure != nil {
				message = failure.Error()
			}

			b.setWaitReason("network.OperatorSpecController", message)
		}
	}
}

// shouldAcquire tells whether the node has to take an address: nobody who could keep it has it, and of those who could, this is
// the first.
func (b *Boot) shouldAcquire(address netip.Addr) bool {
	first := 0

	for _, peer := range b.env.Clusters.boots() {
		if !peer.EtcdRunning() || clusterKey(peer.Config()) != clusterKey(b.Config()) {
			continue
		}

		hw := peer.machine.Hardware()
		if _, holds := hw.Network(address); holds {
			return false
		}

		if first == 0 || hw.ID < first {
			first = hw.ID
		}
	}

	return first == b.machine.Hardware().ID
}

// acquire moves the address here: it leaves the server that has it, and becomes an alias address of this one.
func (b *Boot) acquire(ctx context.Context, vip virtualIP) error {
	hw := b.machine.Hardware()

	network, err := networkOf(hw, vip.address)
	if err != nil {
		return err
	}

	client := hcloud.NewClient(hcloud.WithToken(vip.token), hcloud.WithEndpoint(os.Getenv(hetznerVariable)))
	change := func(server int, addresses ...net.IP) error {
		_, _, err := client.Server.ChangeAliasIPs(ctx, &hcloud.Server{ID: int64(server)}, hcloud.ServerChangeAliasIPsOpts{
			Network: &hcloud.Network{ID: int64(network)}, AliasIPs: addresses,
		})
		if err != nil {
			return fmt.Errorf("error change alias IPs %q of server %d: %w", vip.address, server, err)
		}

		return nil
	}

	for _, host := range b.env.Fabric.Hosts() {
		if other := host.Hardware(); other.ID != hw.ID {
			if id, holds := other.Network(vip.address); holds && id == network {
				if err := change(other.ID); err != nil {
					return err
				}
			}
		}
	}

	return change(hw.ID, vip.address.AsSlice())
}

// networkOf is the private network of a server whose range has the address.
func networkOf(hw hardware.Server, address netip.Addr) (int, error) {
	for _, attached := range hw.Private {
		if cidr, err := netip.ParsePrefix(attached.NetworkCIDR); err == nil && cidr.Contains(address) {
			return attached.NetworkID, nil
		}
	}

	return 0, fmt.Errorf("trying to assign private vip (alias IP) %q, but no private network of the server has it", address)
}
