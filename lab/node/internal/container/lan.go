package container

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"

	"github.com/vishvananda/netlink"
	vishns "github.com/vishvananda/netns"

	"oxide.lab/node/internal/fabric"
	"oxide.lab/node/internal/hardware"
	"oxide.lab/node/internal/netns"
)

// lan is the networks between the servers: a router each, to which every server has a link of its own. As at Hetzner, servers
// are no neighbours. Nothing outside can be reached.
type lan struct {
	mu      sync.Mutex
	routers map[string]*router
}

type router struct {
	*netns.Namespace

	links *netlink.Handle
}

// nic is a network card of a server, and where it leads.
type nic struct {
	network string
	gateway netip.Addr
	address netip.Addr
	mac     string
	mtu     int
	// route is what else is reached over the gateway.
	route netip.Prefix
}

var defaultRoute = netip.MustParsePrefix("0.0.0.0/0")

// nics returns a server's network cards, the public one first.
func nics(server hardware.Server) ([]nic, error) {
	var ifaces []nic

	if server.Public().IsValid() {
		ifaces = append(ifaces, nic{
			network: "public", gateway: netip.MustParseAddr("172.31.1.1"), mtu: 1500, route: defaultRoute,
			// People reach the server at an address of this computer, which means nothing here.
			address: netip.AddrFrom4([4]byte{198, 18, byte(server.ID >> 8), byte(server.ID)}),
		})
	}

	for _, private := range server.Private {
		whole, err := netip.ParsePrefix(private.NetworkCIDR)
		if err != nil {
			return nil, err
		}

		own, err := netip.ParseAddr(private.IP)
		if err != nil {
			return nil, err
		}

		privateNIC := nic{
			network: fmt.Sprint(private.NetworkID), gateway: whole.Masked().Addr().Next(), address: own, mac: private.MAC, mtu: 1450,
			route: whole.Masked(),
		}
		if len(ifaces) == 0 {
			privateNIC.route = defaultRoute
		}

		ifaces = append(ifaces, privateNIC)
	}

	return ifaces, nil
}

// connect puts a server's cards into its namespace, eth0 and following, with what Hetzner's DHCP would say. It leaves out the first
// ones that are there already, and returns how many there are then.
func (l *lan) connect(server hardware.Server, space *netns.Namespace, existing int) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	links, err := netlink.NewHandleAt(vishns.NsHandle(space.Handle()))
	if err != nil {
		return existing, err
	}
	defer links.Close()

	if err := up(links, "lo"); err != nil {
		return existing, err
	}

	ifaces, err := nics(server)
	if err != nil {
		return existing, err
	}

	for ; existing < len(ifaces); existing++ {
		iface, card := ifaces[existing], fmt.Sprintf("eth%d", existing)

		router, err := l.router(iface)
		if err != nil {
			return existing, err
		}

		if err := router.plug(fmt.Sprintf("server%d", server.ID), iface, space, card); err != nil {
			return existing, fmt.Errorf("%s: %w", card, err)
		}

		if err := configure(links, card, iface); err != nil {
			return existing, fmt.Errorf("%s: %w", card, err)
		}
	}

	return existing, nil
}

// dial connects to a port of a server the way that others do: over its last network, which is the private one if it has any.
func (l *lan) dial(ctx context.Context, server hardware.Server, port int) (net.Conn, error) {
	ifaces, err := nics(server)
	if err != nil || len(ifaces) == 0 {
		return nil, errors.Join(err, errors.New("the server has no network"))
	}

	iface := ifaces[len(ifaces)-1]

	l.mu.Lock()
	router := l.routers[iface.network]
	l.mu.Unlock()

	if router == nil {
		return nil, errors.New("the server has never run")
	}

	return router.Dial(ctx, fabric.JoinPort(iface.address.String(), port))
}

// router returns the router of a NIC's network.
func (l *lan) router(iface nic) (*router, error) {
	if ifaces := l.routers[iface.network]; ifaces != nil {
		return ifaces, nil
	}

	space, err := netns.New()
	if err != nil {
		return nil, err
	}

	links, err := netlink.NewHandleAt(vishns.NsHandle(space.Handle()))
	if err != nil {
		return nil, err
	}

	if err := up(links, "lo"); err != nil {
		return nil, err
	}

	own, err := links.LinkByName("lo")
	if err != nil {
		return nil, err
	}

	if err := links.AddrAdd(own, &netlink.Addr{IPNet: hostPrefix(iface.gateway)}); err != nil {
		return nil, err
	}

	if l.routers == nil {
		l.routers = map[string]*router{}
	}

	l.routers[iface.network] = &router{space, links}

	return l.routers[iface.network], space.Do(func() error { return os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0o600) })
}

// plug adds a veth pair from the router to a new card in a server's namespace.
func (r *router) plug(name string, iface nic, space *netns.Namespace, card string) error {
	// The veth pair of an earlier boot goes with its namespace, but not at once.
	if old, err := r.links.LinkByName(name); err == nil {
		if err := r.links.LinkDel(old); err != nil {
			return err
		}
	}

	mac, _ := net.ParseMAC(iface.mac)

	if err := r.links.LinkAdd(&netlink.Veth{
		LinkAttrs: netlink.LinkAttrs{Name: name, MTU: iface.mtu}, PeerName: card, PeerHardwareAddr: mac, PeerNamespace: netlink.NsFd(space.Handle()),
	}); err != nil {
		return err
	}

	if err := up(r.links, name); err != nil {
		return err
	}

	end, err := r.links.LinkByName(name)
	if err != nil {
		return err
	}

	return r.links.RouteReplace(&netlink.Route{LinkIndex: end.Attrs().Index, Dst: hostPrefix(iface.address), Scope: netlink.SCOPE_LINK})
}

func configure(links *netlink.Handle, name string, iface nic) error {
	card, err := links.LinkByName(name)
	if err != nil {
		return err
	}

	if err := links.AddrAdd(card, &netlink.Addr{IPNet: hostPrefix(iface.address)}); err != nil {
		return err
	}

	if err := links.LinkSetUp(card); err != nil {
		return err
	}

	index := card.Attrs().Index
	if err := links.RouteAdd(&netlink.Route{LinkIndex: index, Dst: hostPrefix(iface.gateway), Scope: netlink.SCOPE_LINK}); err != nil {
		return err
	}

	if err := links.RouteAdd(&netlink.Route{LinkIndex: index, Dst: ipNet(iface.route), Gw: iface.gateway.AsSlice()}); err != nil {
		return err
	}

	// Cilium takes a virtual card for a node's only if it has a default route, even if there is a better one.
	return links.RouteAdd(&netlink.Route{LinkIndex: index, Dst: ipNet(defaultRoute), Gw: iface.gateway.AsSlice(), Priority: 1<<16 + index})
}

func up(links *netlink.Handle, name string) error {
	link, err := links.LinkByName(name)
	if err != nil {
		return err
	}

	return links.LinkSetUp(link)
}

func hostPrefix(addr netip.Addr) *net.IPNet { return ipNet(netip.PrefixFrom(addr, addr.BitLen())) }

func ipNet(prefix netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: prefix.Addr().AsSlice(), Mask: net.CIDRMask(prefix.Bits(), prefix.Addr().BitLen())}
}
