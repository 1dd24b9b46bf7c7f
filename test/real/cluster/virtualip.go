package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mdlayher/arp"
)

// arpInterval is the time between the requests of an ARPWatch.
const arpInterval = 100 * time.Millisecond

// Tenure is a period in which one host answered the ARP requests for an address.
type Tenure struct {
	MAC         string
	First, Last time.Time
}

// ARPWatch records which hosts answer for an address. It is safe for concurrent use.
type ARPWatch struct {
	mu      sync.Mutex
	tenures []Tenure
}

// WatchARP asks for an IPv4 address from a host ten times per second, until ctx ends. The answers update that
// host's neighbor table, so it should not be the one that sends the test's traffic.
func WatchARP(ctx context.Context, from Host, address netip.Addr) (*ARPWatch, error) {
	var client *arp.Client
	err := from.(*host).ns.Do(func() error {
		link, err := net.InterfaceByName("eth0")
		if err == nil {
			client, err = arp.Dial(link)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("opening an ARP socket on %s: %w", from.Name(), err)
	}

	w := &ARPWatch{}
	go func() {
		defer client.Close()
		for ctx.Err() == nil {
			// A lost request only makes a tenure look shorter.
			// A request that fails gets no answer, which the watch records as silence.
			_ = errors.Join(client.Request(address), client.SetReadDeadline(time.Now().Add(arpInterval)))
			for packet, _, err := client.Read(); err == nil; packet, _, err = client.Read() {
				if packet.Operation == arp.OperationReply && packet.SenderIP == address {
					w.record(packet.SenderHardwareAddr.String())
				}
			}
		}
	}()
	return w, nil
}

func (w *ARPWatch) record(mac string) {
	const maxPause = 2 * time.Second
	w.mu.Lock()
	defer w.mu.Unlock()

	now := time.Now()
	i := slices.IndexFunc(w.tenures, func(t Tenure) bool { return t.MAC == mac && now.Sub(t.Last) < maxPause })
	if i < 0 {
		w.tenures = append(w.tenures, Tenure{MAC: mac, First: now, Last: now})
	} else {
		w.tenures[i].Last = now
	}
}

// Tenures returns the tenures of the hosts with the given MAC addresses, and those of all others. Both lists
// are sorted by their beginning.
func (w *ARPWatch) Tenures(macs []string) (listed, others []Tenure) {
	w.mu.Lock()
	defer w.mu.Unlock()

	for _, t := range w.tenures {
		if slices.Contains(macs, t.MAC) {
			listed = append(listed, t)
		} else {
			others = append(others, t)
		}
	}
	return listed, others
}

// Silences returns the periods between sorted tenures in which no host answered, and the time of the last answer.
func Silences(tenures []Tenure) (silences []time.Duration, last time.Time) {
	for i, t := range tenures {
		if i > 0 && t.First.After(last) {
			silences = append(silences, t.First.Sub(last).Round(arpInterval))
		}
		if t.Last.After(last) {
			last = t.Last
		}
	}
	return silences, last
}

// MACs returns the hardware addresses of the hosts.
func MACs(ctx context.Context, hosts ...Host) (macs []string, _ error) {
	for _, h := range hosts {
		out, err := Run(ctx, h, "", "ip", "-brief", "link", "show", "eth0")
		if err != nil {
			return nil, err
		}
		macs = append(macs, strings.Fields(out)[2])
	}
	return macs, nil
}

// KeepalivedConfig returns a configuration in which keepalived claims address on eth0. If the holder vanishes,
// another host claims the address after about three times advertInterval. Nothing checks the holder's health.
func KeepalivedConfig(address netip.Addr, advertInterval time.Duration) string {
	return fmt.Sprintf(`vrrp_instance api {
  state BACKUP
  nopreempt
  interface eth0
  virtual_router_id 51
  advert_int %d
  virtual_ipaddress {
    %s
  }
}
`, int(advertInterval.Seconds()), address)
}

// HAProxyConfig returns a configuration in which HAProxy forwards a port to the API servers on the given hosts.
func HAProxyConfig(port uint16, servers ...netip.Addr) string {
	config := fmt.Sprintf(`global
  nbthread 1
  maxconn 1000
defaults
  mode tcp
  timeout connect 2s
  timeout client 1h
  timeout server 1h
listen api
  bind :%d
`, port)
	for i, server := range servers {
		config += fmt.Sprintf("  server api-%d %s check\n", i, netip.AddrPortFrom(server, 6443))
	}
	return config
}

// HasKubeVIP reports whether the program kube-vip is on PATH. The tests neither build nor install it.
func HasKubeVIP() bool {
	_, err := exec.LookPath("kube-vip")
	return err == nil
}

// PrepareKubeVIP gives the nodes an image with the kube-vip on PATH, and returns the static Pod that this program
// generates for a control plane's address. flags are further flags of "kube-vip manifest pod".
func (p *Namespaces) PrepareKubeVIP(ctx context.Context, nodes []Host, address netip.Addr, flags ...string) (manifest string, _ error) {
	const image = "test.invalid/kube-vip"
	archive := filepath.Join(p.dir, "kube-vip.tar")
	const pack = `tar -chC "$(dirname "$(command -v kube-vip)")" kube-vip | image -o "$0" -tag "$1:test" -entrypoint /kube-vip`
	if _, err := Run(ctx, p.client, "", "sh", "-ec", pack, archive, image); err != nil {
		return "", err
	}
	for _, node := range nodes {
		if _, err := Run(ctx, node, "", "ctr", "-n", "k8s.io", "images", "import", archive); err != nil {
			return "", err
		}
	}

	const generate = `kube-vip manifest pod --interface eth0 --controlplane --arp --leaderElection "$@" |
		sed "s|image: .*|image: $0:test|; s|imagePullPolicy: .*|imagePullPolicy: Never|"`
	args := append([]string{"bash", "-eo", "pipefail", "-c", generate, image, "--address", address.String()}, flags...)
	manifest, err := Run(ctx, p.client, "", args...)
	return manifest + "\n", err
}
