//go:build long

package dns_test

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/lan"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"fairlead.dev/fairlead/test/framework/traffic"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// TestDHCPWithGSSTSIG covers story 3b of the load balancer provider proposal. BIND and an MIT KDC
// stand in for Active Directory.
func TestDHCPWithGSSTSIG(t *testing.T) {
	t.Parallel()
	dir, port, kdc := t.TempDir(), freePort(t, 22000), "127.0.0.1:"+freePort(t, 22100)
	server := "127.0.0.1:" + port
	krb5 := write(t, dir, "krb5.conf", fmt.Sprintf("[libdefaults]\ndefault_realm = EXAMPLE.COM\ndns_lookup_kdc = false\ndns_canonicalize_hostname = false\n"+
		"[realms]\nEXAMPLE.COM = {\nkdc_listen = %s\nkdc_tcp_listen = %[1]s\ndatabase_name = %s/principal\nkey_stash_file = %[2]s/stash\n}\n", kdc, dir))
	env := []string{"KRB5_CONFIG=" + krb5, "KRB5_KDC_PROFILE=" + krb5}
	shell(t, dir, "export "+strings.Join(env, " ")+`
		kdb5_util create -s -P example
		for user in fairlead stranger; do kadmin.local addprinc +requires_preauth -pw right $user; done
		kadmin.local addprinc -randkey DNS/localhost
		kadmin.local ktadd -k keytab DNS/localhost`)
	kubetest.StartProcess(t, testkit.Command{Name: "krb5kdc", Path: program(t, "krb5kdc"), Args: []string{"-n"}, Env: env})
	startBIND(t, dir, port, `tkey-gssapi-keytab "`+dir+`/keytab";`)
	lab, err := lan.Start(t.Context(), t.TempDir(), lan.Options{Dataplane: "nftables", Proxies: 3})
	kubetest.Must(t, err)
	t.Cleanup(lab.Close)
	kubetest.Must(t, rbac.InstallDNS(t.Context(), lab.Hub.RESTConfig()))
	kubetest.Must(t, lab.API.Delete(t.Context(), &v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: "layer2"}})) // It overlaps the leases.

	// The lab has no Machines, so the LoadBalancer selects its web server.
	applyExample := func(user string) {
		apply(t, lab.API, example(t, "dns/dhcp.yaml", "dc1.example.com:53", "localhost:"+port, "dc1.example.com:88", kdc, "ttl: 30", "resolver: "+server, "username: fairlead", "username: "+user,
			"clusterName: my-cluster", "selector: {matchLabels: {app: web}}\n  ports: [{port: 6443, targetPort: 8080}]"))
	}
	var dnsmasq *testkit.Process
	serveDHCP := func(subnet string) {
		dnsmasq, err = lab.Run(lab.Router, "dnsmasq", program(t, "dnsmasq"), "-d", "-C/dev/null", "-p0", "-ilan0", "--no-ping", "--dhcp-authoritative", "--dhcp-option=option:T1,3",
			"--dhcp-range="+subnet+"10,"+subnet+"200,2m", "--dhcp-leasefile="+dir+"/leases")
		kubetest.Must(t, err)
	}
	l, pool := loadBalancer("my-cluster-api"), &v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: "dhcp"}}
	// reach waits until the name resolves into the subnet, and the address answers.
	reach := func(t *testing.T, subnet string) (r traffic.Route) {
		poll.Eventually(t, kubetest.Timeout, "api.example.com to resolve to "+subnet+"*", func(context.Context) error {
			got, _, err := lookup(server, "api.example.com")
			if len(got) != 1 || !strings.HasPrefix(got[0], subnet) {
				return fmt.Errorf("got %v, %v", got, err)
			}
			r.Address = netip.MustParseAddrPort(got[0] + ":6443")
			return nil
		})
		r.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			return lab.Remote.Dial(ctx, net.Dialer{}, network, address)
		}
		kubetest.Must(t, lan.WaitForResponses(t.Context(), []traffic.Route{r}))
		return r
	}

	step(t, "silent DHCP server", func(t *testing.T) {
		setSecret(t, lab.API, "password", "wrong")
		applyExample("stranger")
		waitFor(t, lab.API, pool, "Ready=False/DHCPFailed", "no DHCP server answered on interface lan0")
		serveDHCP("10.1.15.")
	})
	step(t, "refused updates", func(t *testing.T) {
		waitFor(t, lab.API, l, "DNSResolvable=False/NotResolvable", "check the password")
		waitFor(t, lab.API, zone("corp"), "Ready=False/DNSZoneUnavailable", "check the password")
		setSecret(t, lab.API, "password", "right")
		waitFor(t, lab.API, l, "DNSResolvable=False/NotResolvable", "allow stranger to update")
		applyExample("fairlead")
		waitFor(t, lab.API, l, "DNSResolvable=True/AsExpected", "")
		waitFor(t, lab.API, zone("corp"), "Ready=True/Ready", "")
	})
	step(t, "failover without the hub", func(t *testing.T) {
		route := reach(t, "10.1.15.")
		owner, err := lab.Owner(t.Context(), route.Address.Addr(), nil)
		kubetest.Must(t, err)
		for _, p := range lab.Proxies {
			p.Hub.PauseTraffic()
			defer p.Hub.ResumeTraffic()
		}
		lab.Switch.Down(owner.Port)
		defer lab.Switch.Up(owner.Port)
		kubetest.Must(t, lan.WaitForResponses(t.Context(), []traffic.Route{route}))
		renewals := func() int {
			log, err := os.ReadFile(lab.Dir + "/dnsmasq.log")
			kubetest.Must(t, err)
			return strings.Count(string(log), "DHCPACK(lan0) "+route.Address.Addr().String()+" ")
		}
		before := renewals()
		poll.True(t, kubetest.Timeout, "the other proxies to renew the lease", func() bool { return renewals() > before+1 })
	})
	step(t, "changed lease", func(t *testing.T) {
		old := reach(t, "10.1.15.").Address.Addr()
		kubetest.Must(t, dnsmasq.Kill())
		waitFor(t, lab.API, pool, "Degraded=True/DHCPFailed", "no DHCP server answered")
		reach(t, old.String())
		serveDHCP("10.1.14.")
		reach(t, "10.1.14.")
		waitFor(t, lab.API, pool, "Degraded=False/AsExpected", "")
		poll.True(t, kubetest.Timeout, "the proxies to give up the old address", func() bool {
			answering, err := lab.Answering(old)
			return err == nil && len(answering) == 0
		})
	})
	step(t, "record of another", func(t *testing.T) {
		kubetest.Update(t, lab.API, &v1alpha1.DNSZone{ObjectMeta: metav1.ObjectMeta{Name: "corp"}}, func(z *v1alpha1.DNSZone) { z.Spec.Allow[0].Names = []string{"*.example.com"} })
		kubetest.Must(t, lab.Apply(t.Context(), lan.LoadBalancer("second", "className: dhcp, endpoint: {host: taken.example.com, port: 80}")))
		waitFor(t, lab.API, loadBalancer("second"), "DNSResolvable=False/ResolvesElsewhere", "records that Fairlead does not own")
		waitForAnswer(t, server, "taken.example.com", "192.0.2.1")
	})
}
