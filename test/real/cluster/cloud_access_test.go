//go:build long

package cluster_test

import (
	"encoding/base64"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/real/cluster"
	corev1 "k8s.io/api/core/v1"
)

// rawSender sends arbitrary bytes from a host, or from a Pod on it.
type rawSender struct {
	name string
	host cluster.Host
	// enter is the command prefix that enters the Pod's network namespace.
	enter []string
}

// shopPod returns a sender in the Pod of the guide's example.
func shopPod(e env) rawSender {
	name := e.kubectl("get pods -l app=shop -o jsonpath='{.items[0].spec.nodeName}'")
	node := e.Nodes[slices.IndexFunc(e.Nodes, func(h cluster.Host) bool { return h.Name() == name })]
	pid := e.on(node, "pgrep -nf '^[^ ]*testpod serve'")
	return rawSender{name: "a Pod on " + name, host: node, enter: []string{"nsenter", "--net", "--target=" + pid}}
}

// exchange returns the response and any error as text.
func (l *cloudLab) exchange(from rawSender, to netip.AddrPort, request string) string {
	script := fmt.Sprintf("exec 3<>/dev/tcp/%s/%d; cat >&3; exec cat <&3", to.Addr(), to.Port())
	out, err := cluster.Run(l.t.Context(), from.host, request, slices.Concat(from.enter, []string{"timeout", "3", "bash", "-ec", script})...)
	return fmt.Sprintln(out, err)
}

// forgedRequests returns requests that have the password and claim the client's address.
func (s labSite) forgedRequests() (plain, withProxyHeader string) {
	plain = fmt.Sprintf("GET / HTTP/1.1\r\nHost: %s\r\nAuthorization: Basic %s\r\nConnection: close\r\n"+
		"X-Forwarded-For: %s\r\nX-Real-IP: %[3]s\r\n\r\n", s.host, base64.StdEncoding.EncodeToString([]byte("ann:secret")), client.IP())
	return plain, fmt.Sprintf("PROXY TCP4 %s %s 40000 %d\r\n%s", client.IP(), s.address.Addr(), s.address.Port(), plain)
}

// externalPort returns the hub's Service for a site. The port is zero if the Service lacks it.
func (l *cloudLab) externalPort(site labSite) (service corev1.Service, port corev1.ServicePort) {
	isSite := func(a corev1.LoadBalancerIngress) bool {
		return a.IP+strings.TrimSuffix(a.Hostname, cloudDomain) == site.address.Addr().String()
	}
	for _, s := range l.externalServices() {
		if slices.ContainsFunc(s.Status.LoadBalancer.Ingress, isSite) {
			service = s
		}
	}
	if service.Name == "" {
		l.t.Fatalf("no Service of the hub has the address %s", site.address.Addr())
	}

	for _, p := range service.Spec.Ports {
		if p.Port == int32(site.address.Port()) {
			port = p
		}
	}
	return service, port
}

func (l *cloudLab) checkIngressAccess() {
	for _, tenant := range cloudTenants() {
		site := l.site(tenant.name + " ingress")
		kubetest.Must(l.t, contains("the neighbor's result", fmt.Sprint(site.get(l.t.Context(), l.neighbor)), "403 Forbidden"))
		site.password = "wrong"
		kubetest.Must(l.t, contains("the wrong password's result", fmt.Sprint(site.get(l.t.Context(), client)), "401 Unauthorized"))
	}
}

func (l *cloudLab) checkForgery() {
	site := l.site("prod-eu ingress")
	_, port := l.externalPort(site)
	nodePort := netip.AddrPortFrom(l.Nodes[0].IP(), uint16(port.NodePort))
	plain, withProxyHeader := site.forgedRequests()
	l.soon("control: the same request succeeds from a permitted host", func() error {
		if l.isHAProxy {
			return contains("the response", l.exchange(rawSender{host: l.cloud}, nodePort, withProxyHeader), site.pods[0])
		}
		return contains("the response", l.exchange(rawSender{host: client}, nodePort, plain), site.pods[0])
	})

	var hostPorts []netip.AddrPort
	for _, node := range l.Nodes {
		for port := range strings.FieldsSeq(l.on(node, `ss -Hltnp | awk '/"envoy"/ {sub(/.*:/, "", $4); print $4}' | sort -u`)) {
			hostPorts = append(hostPorts, netip.MustParseAddrPort(node.IP().String()+":"+port))
		}
	}
	l.expectNoBypass(site, hostPorts)
}

// expectNoBypass attacks a site at its public and internal addresses, ClusterIP and node ports, and at more targets.
func (l *cloudLab) expectNoBypass(site labSite, targets []netip.AddrPort) {
	service, port := l.externalPort(site)
	targets = append(targets, site.address)
	for _, ip := range []string{service.Spec.ClusterIP, "198.19.0.1", "198.19.0.2"} {
		targets = append(targets, netip.AddrPortFrom(netip.MustParseAddr(ip), site.address.Port()))
		l.on(l.neighbor, fmt.Sprintf("ip route replace %s via %s", ip, l.Nodes[0].IP()))
	}
	for _, node := range l.Nodes {
		targets = append(targets, netip.AddrPortFrom(node.IP(), uint16(port.NodePort)))
	}
	l.t.Logf("attacking %v", targets)

	plain, withProxyHeader := site.forgedRequests()
	healthCheck := netip.AddrPortFrom(l.Nodes[0].IP(), uint16(service.Spec.HealthCheckNodePort))
	var attacks sync.WaitGroup
	defer attacks.Wait()
	for _, from := range []rawSender{{name: "the neighbor", host: l.neighbor}, shopPod(l.env), shopPod(l.tenant)} {
		l.soon("control: "+from.name+" reaches the hub", func() error {
			return contains("the response", l.exchange(from, healthCheck, plain), "localEndpoints")
		})
		for _, to := range targets {
			attacks.Go(func() {
				for _, request := range []string{plain, withProxyHeader} {
					if strings.Contains(l.exchange(from, to, request), site.pods[0]) {
						l.t.Errorf("%s bypassed the allow list at %s with %q", from.name, to, request)
					}
				}
			})
		}
	}
}

func (l *cloudLab) checkSourceRanges() {
	// A proxy that mistook HAProxy for the client would admit everyone.
	site := l.exposePort("restricted", "TCP", 7100, fmt.Sprintf(`"%s/32", "%s/32"`, client.IP(), cloudSource))
	if l.isHAProxy {
		l.waitForRefusal("restricted", "address is unknown")
		// Once a later port works, the cloud and the proxies have also seen this one.
		l.waitFor(l.exposePort("open", "TCP", 7101, ""))
		if site.get(l.t.Context(), client) == nil {
			l.t.Error("the Service admits a client whose address is unknown")
		}
	} else {
		l.waitFor(site)
	}
	l.expectNoBypass(site, nil)
}
