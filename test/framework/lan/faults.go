package lan

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/netns"
	"fairlead.dev/fairlead/test/framework/traffic"
)

// Fault is a pair of scripts for a proxy's host.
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
	return err
}

// PowerOn reverses PowerOff.
func (l *Lab) PowerOn(p *Proxy) error {
	l.Switch.Up(p.Port)
	return p.Start()
}
