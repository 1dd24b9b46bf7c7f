package server

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/tun"
	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/tunnel"
	"fairlead.dev/fairlead/internal/tunnel/ping"
	"fairlead.dev/fairlead/internal/tunnel/userspace"
)

// device is an implementation of WireGuard. Its network interface stays after Close.
type device interface {
	Configure(wgtypes.Config) error
	Close()
}

type kernelDevice struct {
	name   string
	client *wgctrl.Client
}

// openKernel creates the kernel's WireGuard interface, or reuses the one that an earlier process left. It returns
// the existing peers, so that their tunnels survive a restart of the proxy.
func openKernel(name string) (device, []wgtypes.Peer, error) {
	if err := deleteLink(name, "tuntap"); err != nil {
		return nil, nil, err
	}
	attrs := netlink.NewLinkAttrs()
	attrs.Name = name
	err := netlink.LinkAdd(&netlink.Wireguard{LinkAttrs: attrs})
	if errors.Is(err, unix.EOPNOTSUPP) {
		return nil, nil, errors.New("the kernel has no WireGuard; load the module wireguard, or use --wireguard=userspace")
	}
	if err != nil && !errors.Is(err, unix.EEXIST) {
		return nil, nil, fmt.Errorf("creating interface %s: %w", name, err)
	}

	client, err := wgctrl.New()
	if err != nil {
		return nil, nil, fmt.Errorf("connecting to WireGuard: %w", err)
	}
	d := kernelDevice{name: name, client: client}
	existing, err := client.Device(name)
	if err == nil {
		err = d.Configure(wgtypes.Config{ListenPort: new(tunneladdr.Port)})
	}
	if err != nil {
		d.Close()
		return nil, nil, fmt.Errorf("opening interface %s on UDP port %d: %w", name, tunneladdr.Port, err)
	}
	return d, existing.Peers, nil
}

// Configure applies config to the kernel's WireGuard interface. It sends the peers in batches, which takes
// fewer netlink messages than passing a long list to wgctrl.
func (d kernelDevice) Configure(config wgtypes.Config) error {
	if len(config.Peers) == 0 {
		return d.client.ConfigureDevice(d.name, config)
	}
	// wgctrl splits longer lists into one message for each peer.
	const peersPerMessage = 32
	for peers := range slices.Chunk(config.Peers, peersPerMessage) {
		config.Peers = peers
		if err := d.client.ConfigureDevice(d.name, config); err != nil {
			return err
		}
	}
	return nil
}

func (d kernelDevice) Close() { _ = d.client.Close() }

// openUserspace opens the proxy's end of the tunnels with wireguard-go instead of the kernel's WireGuard. Its
// TUN interface is persistent, and so keeps its routes during a restart.
func openUserspace(name string, logger *slog.Logger) (device, error) {
	if err := deleteLink(name, "wireguard"); err != nil {
		return nil, err
	}
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("opening /dev/net/tun: %w; give the proxy that device, or use --wireguard=kernel", err)
	}
	if err := attachTUN(fd, name); err != nil {
		_ = unix.Close(fd)
		return nil, fmt.Errorf("creating interface %s: %w", name, err)
	}
	inner, _, err := tun.CreateUnmonitoredTUNFromFD(fd)
	if err != nil {
		return nil, fmt.Errorf("opening interface %s: %w", name, err)
	}

	d := userspace.New(&gatedTUN{Device: inner, heard: map[netip.Prefix]time.Time{}}, logger)
	if err := errors.Join(d.Configure(wgtypes.Config{ListenPort: new(tunneladdr.Port)}), d.Up()); err != nil {
		d.Close()
		return nil, fmt.Errorf("listening on UDP port %d: %w", tunneladdr.Port, err)
	}
	return d, nil
}

// attachTUN binds fd to the named TUN interface, which it creates if necessary, and makes the interface outlive fd.
func attachTUN(fd int, name string) error {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return err
	}
	return unix.IoctlSetInt(fd, unix.TUNSETPERSIST, 1)
}

// gatedTUN drops the packets for absent connectors. wireguard-go would queue megabytes for each.
type gatedTUN struct {
	tun.Device

	mu sync.Mutex
	// heard has the time of the last packet from each ping address, and from any in each block.
	heard map[netip.Prefix]time.Time
}

func (*gatedTUN) MTU() (int, error) { return tunnel.MTU, nil }

// Write delivers decrypted packets to the host. It notes which connectors have sent ping replies, for Read.
func (t *gatedTUN) Write(packets [][]byte, offset int) (int, error) {
	for _, packet := range packets {
		if source, _ := addressesOf(packet[offset:]); tunneladdr.IndexOf(source) < ping.Slots {
			t.mu.Lock()
			t.heard[hostPrefix(source)] = time.Now()
			t.heard[tunneladdr.BlockOf(source)] = time.Now()
			t.mu.Unlock()
		}
	}
	return t.Device.Write(packets, offset)
}

// Read returns the host's packets for wireguard-go to encrypt. It drops those for a connector or tenant that has
// sent no ping reply recently, because wireguard-go would queue them while it waits for a handshake.
func (t *gatedTUN) Read(packets [][]byte, sizes []int, offset int) (int, error) {
	const absentAfter = 15 * time.Second
	n, err := t.Device.Read(packets, sizes, offset)
	if n <= 0 {
		return 0, err
	}

	// One read returns the segments of one packet.
	_, destination := addressesOf(packets[0][offset:])
	key := tunneladdr.BlockOf(destination)
	if tunneladdr.IndexOf(destination) < ping.Slots {
		key = hostPrefix(destination)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.heard[key]) > absentAfter {
		return 0, err
	}
	return n, err
}

// addressesOf needs a complete IP header.
func addressesOf(packet []byte) (source, destination netip.Addr) {
	if packet[0]>>4 == 4 {
		return netip.AddrFrom4([4]byte(packet[12:])), netip.AddrFrom4([4]byte(packet[16:]))
	}
	return netip.AddrFrom16([16]byte(packet[8:])), netip.AddrFrom16([16]byte(packet[24:]))
}
