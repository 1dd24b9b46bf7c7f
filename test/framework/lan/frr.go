package lan

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"fairlead.dev/fairlead/test/framework/testkit"
)

// frrConfig follows docs/guides/bgp.md. FRR enables ECMP and helps with graceful restarts by default.
const frrConfig = `
route-map accept permit 10
router bgp 65000
 bgp router-id 10.1.0.1
 bgp log-neighbor-changes
 neighbor proxies peer-group
 neighbor proxies remote-as 65001
 neighbor proxies passive
 neighbor proxies password %s
 %s
 neighbor 10.1.0.11 peer-group proxies
 neighbor 10.1.0.12 peer-group proxies
 neighbor 10.1.0.13 peer-group proxies
 address-family ipv4 unicast
  neighbor proxies route-map accept in
 exit-address-family
 address-family ipv6 unicast
  neighbor proxies activate
  neighbor proxies route-map accept in
 exit-address-family
`

// frrScript runs the daemons with $0 as their runtime directory. It needs its own mount namespace.
const frrScript = `
chown -R frr:frr "$0"
mount -t tmpfs tmpfs /run
mkdir /run/frr
mount --bind "$0" /run/frr
mount -t tmpfs tmpfs /var/tmp
cd /run/frr
for daemon in zebra bfdd bgpd; do
  touch $daemon.conf
  /usr/lib/frr/$daemon --config_file /run/frr/$daemon.conf --vty_port 0 --log stdout &
  until [ -S $daemon.vty ] && [ -S zserv.api ]; do sleep .1; done
done
wait`

// StartFRR is like StartBIRD for FRR. The log of the returned process has the output of all daemons.
func (l *Lab) StartFRR(ctx context.Context, password string, bfd bool) (*testkit.Process, error) {
	var option string
	if bfd {
		option = "neighbor proxies bfd"
	}
	dir := filepath.Join(l.Dir, "frr")
	if err := os.Mkdir(dir, 0o755); err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(dir, "bgpd.conf"), fmt.Appendf(nil, frrConfig, BGPPassword, option), 0o600); err != nil {
		return nil, err
	}

	// The PID namespace ends all daemons when the process is killed.
	p, err := l.Run(l.Router, "frr", "unshare", "--mount", "--pid", "--kill-child", "sh", "-ec", frrScript, dir)
	if err != nil {
		return nil, err
	}
	err = Wait(ctx, "FRR has started", func() error {
		_, err := l.FRR("show bgp summary")
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("%w\n%s", err, p.LogTail())
	}
	return p, l.peerWithRouter(ctx, password, bfd)
}

// FRR runs a command of FRR's client.
func (l *Lab) FRR(command string) (string, error) {
	return Shell(l.Router, fmt.Sprintf("vtysh --histfile /dev/null --vty_socket %q -c %q", filepath.Join(l.Dir, "frr"), command))
}
