// Package userspace runs wireguard-go in this process, without a control socket.
//
// Connectors use it because they have no privileges, and proxies with --wireguard=userspace. Start at New.
package userspace

import (
	"encoding/hex"
	"fmt"
	"log/slog"
	"net/netip"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"fairlead.dev/fairlead/internal/util/wake"
)

// Device is a WireGuard device.
type Device struct {
	*device.Device
	// Handshakes is signaled when a peer may have authenticated itself.
	Handshakes <-chan struct{}
}

// New returns a Device that is down. Closing it closes inner.
func New(inner tun.Device, logger *slog.Logger) *Device {
	b := &bind{
		Bind:       conn.NewDefaultBind(),
		inbound:    &backlog{progress: make(chan struct{}, 1)},
		outbound:   &backlog{progress: make(chan struct{}, 1)},
		handshakes: make(chan struct{}, 1),
	}
	log := &device.Logger{
		Verbosef: device.DiscardLogf,
		// Most errors concern single packets, and peers can provoke them.
		Errorf: func(format string, args ...any) {
			logger.Debug("WireGuard error", "error", fmt.Sprintf(format, args...))
		},
	}
	paced := pacedTUN{Device: inner, inbound: b.inbound, outbound: b.outbound}
	return &Device{Device: device.NewDevice(paced, b, log), Handshakes: b.handshakes}
}

// Configure converts config to wireguard-go's text protocol and applies it. It supports only the private key,
// the port, and the peers' removal, endpoints and allowed IPs, and ignores all other fields.
func (d *Device) Configure(config wgtypes.Config) error {
	var b strings.Builder
	if config.PrivateKey != nil {
		fmt.Fprintf(&b, "private_key=%x\n", config.PrivateKey[:])
	}
	if config.ListenPort != nil {
		fmt.Fprintf(&b, "listen_port=%d\n", *config.ListenPort)
	}
	for _, peer := range config.Peers {
		fmt.Fprintf(&b, "public_key=%x\n", peer.PublicKey[:])
		if peer.Remove {
			b.WriteString("remove=true\n")
		}
		if peer.Endpoint != nil {
			fmt.Fprintf(&b, "endpoint=%s\n", peer.Endpoint)
		}
		for _, allowed := range peer.AllowedIPs {
			fmt.Fprintf(&b, "allowed_ip=%s\n", &allowed)
		}
	}
	return d.IpcSet(b.String())
}

// PeerState describes what has arrived from a peer.
type PeerState struct {
	// Received is the number of authenticated bytes.
	Received uint64
	// Endpoint is the source of the last authenticated packet, unless Configure has replaced it since.
	Endpoint netip.AddrPort
}

// Peers returns how many bytes have arrived from each WireGuard peer, and from where. A connector uses that
// to see which of a proxy's keys is in use, and which of its endpoints works.
func (d *Device) Peers() (map[wgtypes.Key]PeerState, error) {
	dump, err := d.IpcGet()
	if err != nil {
		return nil, err
	}

	peers := map[wgtypes.Key]PeerState{}
	var key wgtypes.Key
	for line := range strings.SplitSeq(dump, "\n") {
		peer := peers[key]
		switch name, value, _ := strings.Cut(line, "="); name {
		case "public_key":
			_, err = hex.Decode(key[:], []byte(value))
		case "rx_bytes":
			peer.Received, err = strconv.ParseUint(value, 10, 64)
			peers[key] = peer
		case "endpoint":
			peer.Endpoint, err = netip.ParseAddrPort(value)
			peers[key] = peer
		}
		if err != nil {
			return nil, err
		}
	}
	return peers, nil
}

// backlog slows a reader down while wireguard-go holds many of its packets. Each takes 64 KiB there,
// and the queues have room for gigabytes.
type backlog struct {
	packets  atomic.Int64
	progress chan struct{}
}

// wait delays the next read while wireguard-go holds too many packets, which bounds its memory. If no packet leaves
// for maxWait, it assumes that they were dropped.
func (b *backlog) wait() {
	const limit, maxWait = 256, 2 * time.Millisecond
	for b.packets.Load() > limit {
		select {
		case <-b.progress:
		case <-time.After(maxWait):
			b.packets.Store(0) // wireguard-go does not report the packets that it drops.
		}
	}
}

func (b *backlog) done(packets int) {
	if b.packets.Add(-int64(packets)) < 0 {
		b.packets.Store(0)
	}
	wake.Signal(b.progress)
}

type pacedTUN struct {
	tun.Device
	inbound, outbound *backlog
}

func (t pacedTUN) Read(packets [][]byte, sizes []int, offset int) (int, error) {
	t.outbound.wait()
	n, err := t.Device.Read(packets, sizes, offset)
	t.outbound.packets.Add(int64(n))
	return n, err
}

func (t pacedTUN) Write(packets [][]byte, offset int) (int, error) {
	defer t.inbound.done(len(packets))
	return t.Device.Write(packets, offset)
}

type bind struct {
	conn.Bind
	inbound, outbound *backlog
	handshakes        chan struct{}
}

// Open opens the UDP sockets, and wraps their receive functions to pause while too many packets await decryption.
func (b *bind) Open(port uint16) ([]conn.ReceiveFunc, uint16, error) {
	receivers, port, err := b.Bind.Open(port)
	for i, receive := range receivers {
		receivers[i] = func(packets [][]byte, sizes []int, from []conn.Endpoint) (int, error) {
			b.inbound.wait()
			n, err := receive(packets, sizes, from)
			b.inbound.packets.Add(int64(n))
			return n, err
		}
	}
	return receivers, port, err
}

// Send sends encrypted packets to a peer, one by one if the batch fails. It signals Device.Handshakes when a packet
// suggests a completed handshake, so that a connector notices a proxy's new key at once.
func (b *bind) Send(packets [][]byte, to conn.Endpoint) error {
	defer b.outbound.done(len(packets))
	if len(packets) == 1 {
		// An initiator confirms a handshake with a keepalive.
		if packets[0][0] == device.MessageResponseType || len(packets[0]) == device.MessageKeepaliveSize {
			wake.Signal(b.handshakes)
		}
	} else if b.Bind.Send(packets, to) == nil {
		return nil
	}

	// The kernel refuses a batch whose packets exceed the path's MTU, but fragments single packets.
	for i := range packets {
		if err := b.Bind.Send(packets[i:i+1], to); err != nil {
			return err
		}
	}
	return nil
}
