package lan

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	announcecontroller "fairlead.dev/fairlead/internal/announce/controller"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/traffic"
)

// Fault is a pair of scripts for a host. Unless stated otherwise, that is a proxy's host.
type Fault struct{ Cause, Repair string }

// Firewall returns a Fault that adds nftables rules to a hook, such as forward.
func Firewall(hook, rules string) Fault {
	return Fault{
		Cause:  fmt.Sprintf("nft 'table inet fault { chain rules { type filter hook %s priority 0; %s; }; }'", hook, rules),
		Repair: "nft delete table inet fault",
	}
}

// UnreachableTarget drops all packets to the target of Expose, but not those to the target of ExposeOther.
func UnreachableTarget() Fault {
	return Firewall("postrouting", "ip daddr 10.2.0.50 drop; ip6 daddr fd02::50 drop")
}

// ForwardedPacketsLost returns a Fault for the Target. It drops the packets that a proxy forwards, which it
// recognizes by their TTL. The proxy's own connections work, and its host sees no drops.
func ForwardedPacketsLost(p *Proxy) Fault {
	const rules = "ip saddr 10.2.0.%[1]d ip ttl != 64 drop; ip6 saddr fd02::%[1]d meta l4proto tcp ip6 hoplimit != 64 drop"
	return Firewall("prerouting", fmt.Sprintf(rules, p.hostNumber))
}

// RepliesLost returns a Fault for the Router. It drops the IPv4 replies on the routes to the Remote client.
func RepliesLost(routes ...traffic.Route) Fault {
	var rules []string
	for _, r := range routes {
		rules = append(rules, fmt.Sprintf("ip saddr %s ip daddr %s drop", r.Address.Addr(), RemoteAddress))
	}
	return Firewall("forward", strings.Join(rules, "; "))
}

// AsymmetricRoute returns a Fault for a node. Its route to the Remote client uses a second interface, so
// that strict reverse path filtering drops that client's packets.
func AsymmetricRoute() Fault {
	return Fault{
		Cause: `ip link add second0 up type veth peer name second1; ip link set second1 up
			ip route add 10.3.0.0/20 dev second0
			echo 1 | tee /proc/sys/net/ipv4/conf/all/rp_filter /proc/sys/net/ipv4/conf/lan0/rp_filter`,
		Repair: "ip link delete second0",
	}
}

// EnvoyRefused rejects Envoy's connections to a target, but not those of the proxy process.
func EnvoyRefused(target string) Fault {
	return Firewall("output", fmt.Sprintf("meta skgid %d ip daddr %s tcp dport 8080 reject with tcp reset", envoyGroup, target))
}

// Sysctls returns a Fault that changes settings below /proc/sys/net from 1 to 0.
func Sysctls(paths ...string) Fault {
	var f Fault
	for _, path := range paths {
		f.Cause += "echo 0 >/proc/sys/net/" + path + "\n"
		f.Repair += "echo 1 >/proc/sys/net/" + path + "\n"
	}
	return f
}

// ExposeOther is like Expose, for a second target.
func (l *Lab) ExposeOther(ctx context.Context, from *netns.Namespace, name, fields string) ([]traffic.Route, error) {
	manifest := strings.Replace(LoadBalancer(name, fields), "app: web", "app: other", 1)
	return l.expose(ctx, from, name, manifest)
}

// RemoveLastProxy shrinks the pool. Call it before any address is announced.
func (l *Lab) RemoveLastProxy(ctx context.Context) error {
	last := l.Proxies[len(l.Proxies)-1]
	l.Proxies = l.Proxies[:len(l.Proxies)-1]
	object := &v1alpha1.Proxy{}
	object.Name = last.Name()
	return errors.Join(last.Kill(), l.API.Delete(ctx, object))
}

// CutOff makes the switch discard a host's frames for some time. The carrier stays up.
func (l *Lab) CutOff(p *Proxy, d time.Duration) error {
	script := fmt.Sprintf("ip link set %[1]s nomaster; sleep %.2[2]f; ip link set %[1]s master lan0", p.Port, d.Seconds())
	_, err := Shell(l.Switch, script)
	return err
}

// Pause imitates a paused virtual machine. It is like CutOff, but also suspends the proxy.
func (l *Lab) Pause(p *Proxy, d time.Duration) error {
	return errors.Join(p.Signal(syscall.SIGSTOP), l.CutOff(p, d), p.Signal(syscall.SIGCONT))
}

// PowerOff disconnects a host, kills its proxy, and deletes its rules and connections.
func (l *Lab) PowerOff(p *Proxy) error {
	l.Switch.Down(p.Port)
	if err := p.Kill(); err != nil {
		return err
	}
	_, err := Shell(p.Host, "nft flush ruleset; conntrack -F")
	return errors.Join(err, p.ForgetBoot())
}

// ForgetBoot makes the next start of a stopped proxy count as a reboot of its host.
func (p *Proxy) ForgetBoot() error {
	return os.RemoveAll(announcecontroller.BootFile(p.runtimeDir, p.Name()))
}

// PowerOn reverses PowerOff.
func (l *Lab) PowerOn(p *Proxy) error {
	l.Switch.Up(p.Port)
	return p.Start()
}

// Direction selects the packets that a partition discards.
type Direction string

// Outbound and Inbound are as seen from the proxy.
const (
	BothWays Direction = "both ways"
	Outbound Direction = "outbound"
	Inbound  Direction = "inbound"
)

// Neighbor is the other side of a partition: a port of the Switch, or one IPv4 address behind that port.
type Neighbor struct{ Port, Address string }

// RouterNeighbor stands for everything behind the Router.
func RouterNeighbor() Neighbor { return Neighbor{Port: "router-lan0"} }

// Partition returns a Fault for the Switch. It discards frames between a proxy's host and a neighbor, so neither
// sees an error. Faults with different names can be combined.
func Partition(name string, p *Proxy, other Neighbor, direction Direction) Fault {
	return discard(name, p, other, direction, "drop")
}

// PacketLoss is like Partition, but discards only a percentage of the frames in both directions, at random.
func PacketLoss(name string, p *Proxy, other Neighbor, percent int) Fault {
	return discard(name, p, other, BothWays, fmt.Sprintf("numgen random mod 100 < %d drop", percent))
}

func discard(name string, p *Proxy, other Neighbor, direction Direction, statement string) Fault {
	outbound := fmt.Sprintf("iifname %s oifname %s", p.Port, other.Port)
	inbound := fmt.Sprintf("iifname %s oifname %s", other.Port, p.Port)
	if other.Address != "" {
		outbound += " ip daddr " + other.Address
		inbound += " ip saddr " + other.Address
	}

	var rules string
	if direction != Inbound {
		rules += outbound + " " + statement + "; "
	}
	if direction != Outbound {
		rules += inbound + " " + statement + "; "
	}
	return Fault{
		Cause:  fmt.Sprintf("nft 'table bridge %s { chain rules { type filter hook forward priority 0; %s}; }'", name, rules),
		Repair: "nft delete table bridge " + name,
	}
}

func (l *Lab) mountSmallDisk(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=4m,mode=0700"); err != nil {
		return fmt.Errorf("mounting %s: %w", dir, err)
	}
	l.Defer(func() { syscall.Unmount(dir, syscall.MNT_DETACH) })
	return nil
}

// FillDisk leaves no space in a proxy's state directory. It needs Options.SmallDisks.
func (l *Lab) FillDisk(p *Proxy) (repair func() error, _ error) {
	path := filepath.Join(l.Dir, p.Name(), "filler")
	if err := os.WriteFile(path, make([]byte, 4<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		return nil, fmt.Errorf("filling the disk of %s: got %v, want a lack of space", p.Name(), err)
	}
	return func() error { return os.Remove(path) }, nil
}
