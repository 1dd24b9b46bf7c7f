//go:build long

package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/traffic"
	"fairlead.dev/fairlead/test/real/cluster"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
)

// guideLab follows a guide in independent steps, and sends requests to the sites that it creates.
type guideLab struct {
	guide
	// contexts names all clusters, for diagnostics.
	contexts    []string
	pollTimeout time.Duration
	// sites holds those that have answered, by names such as "local ingress".
	sites map[string]labSite
}

// labSite is a Service, an Ingress or a Gateway.
type labSite struct {
	address        netip.AddrPort
	host, password string
	pods           []string
}

func (e env) restConfig() *rest.Config {
	config, err := clientcmd.BuildConfigFromFlags("", e.Kubeconfig)
	kubetest.Must(e.t, err)
	config.Dial, config.Proxy, config.QPS = client.Dial, http.ProxyURL(nil), -1
	return config
}

func (l *guideLab) soon(what string, check func() error) {
	l.t.Helper()
	poll.Every(l.t, time.Second, l.pollTimeout, what, func(context.Context) error { return check() })
}

func (l *guideLab) site(name string) labSite {
	l.t.Helper()
	site, ok := l.sites[name]
	if !ok {
		l.t.Fatalf("this step needs the step %q", name)
	}
	return site
}

// get sends a request on a new connection, and returns an error unless the site's own Pod answers.
func (s labSite) get(ctx context.Context, from cluster.Host) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.address.String(), nil)
	if err != nil {
		return err
	}
	request.Host = s.host
	if s.password != "" {
		request.SetBasicAuth("ann", s.password)
	}

	c := http.Client{Transport: &http.Transport{DialContext: from.Dial, DisableKeepAlives: true}, Timeout: 15 * time.Second}
	response, err := c.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return errors.Join(err, s.checkPod("the response "+response.Status, string(body)))
}

// waitFor waits until enough requests succeed in a row to have passed every proxy.
func (l *guideLab) waitFor(site labSite) {
	l.t.Helper()
	l.soon(site.address.String()+" answers", func() error {
		for range 10 {
			if err := site.get(l.t.Context(), client); err != nil {
				return err
			}
		}
		return nil
	})
}

func (l *guideLab) expectNoFailures(minRequests int, action func()) {
	if failures := l.sendDuring(minRequests, action); len(failures) > 0 {
		l.t.Errorf("%v\nthe last: %v", errors.Join(failures[:min(len(failures), 20)]...), failures[len(failures)-1])
	}
}

// sendDuring sends up to 25 requests per second to each site while action runs. Unless one has failed, it
// continues until it has sent minRequests.
func (l *guideLab) sendDuring(minRequests int, action func()) (failures []error) {
	for _, site := range l.sites {
		l.waitFor(site)
	}

	var mu sync.Mutex
	var sent int
	acting, done := context.WithCancel(l.t.Context())
	send := func(name string) (more bool) {
		started := time.Now()
		err := l.sites[name].get(l.t.Context(), client)
		mu.Lock()
		defer mu.Unlock()
		sent++
		if err != nil {
			failures = append(failures, fmt.Errorf("%s: %s: %w", started.Format(time.StampMilli), name, err))
		}
		return acting.Err() == nil || sent < minRequests && len(failures) == 0
	}

	var running sync.WaitGroup
	defer done()
	for name := range l.sites {
		running.Go(func() {
			ticks := time.Tick(40 * time.Millisecond)
			for send(name) {
				<-ticks
			}
		})
	}
	action()
	done()
	running.Wait()

	l.t.Logf("%d of %d requests failed", len(failures), sent)
	return failures
}

// logStateIfFailed logs a summary, and writes the details to a file that outlives the test.
func (l *guideLab) logStateIfFailed(since time.Time) {
	if !l.t.Failed() {
		return
	}
	collect := func(h cluster.Host, script string) string {
		out, err := shell(h, l.variables+"exec 2>&1; set +e -x\n"+script+"\ntrue")
		return fmt.Sprintf("===== %s (error: %v)\n%s\n", h.Name(), err, out)
	}
	l.t.Log(collect(client, `kubectl get pods,services,endpointslices,loadbalancers,addresses,proxies -A -o wide | grep -v ^kube-system
		kubectl get loadbalancers,routes,addresspools,loadbalancerclasses,tenants -A \
			-o jsonpath='{range .items[*]}{.metadata.name} {.status.conditions[?(@.status!="True")].message}{"\n"}{end}'`))

	details := collect(client, `kubectl get loadbalancers,routes,addresses,addresspools,proxies -A -o yaml
		kubectl get tenants,loadbalancerclasses,targetgroups -A -o yaml
		kubectl -n fairlead-system get services,endpointslices -o yaml
		nft list ruleset
		for c in `+strings.Join(l.contexts, " ")+`; do
			kubectl --context $c get services,ingresses,gateways,httproutes -A -o yaml
			kubectl --context $c get pods -A -o wide
			kubectl --context $c -n fairlead-system get configmaps,statefulsets -o yaml
			kubectl --context $c events -A | tail -n 60
			for n in fairlead-system fairlead-hosts; do
				kubectl --context $c -n $n logs -l '!none' --prefix --ignore-errors --tail=300 --since-time=`+since.Format(time.RFC3339)+`
				kubectl --context $c -n $n logs -l '!none' --prefix --ignore-errors --tail=20 --previous
			done
		done`)
	for _, node := range l.Nodes {
		details += collect(node, "ip -brief address; ip rule; ip -4 route show table all; ss -ltunp; nft list ruleset; iptables-save -c")
	}

	file, err := os.CreateTemp("", "fairlead-lab-*.log")
	kubetest.Must(l.t, err)
	_, err = file.WriteString(details)
	kubetest.Must(l.t, errors.Join(err, file.Close()))
	l.t.Logf("objects, logs and rules are in %s", file.Name())
}

// useControlPlaneNode lets the first node run Pods and receive traffic.
func (e env) useControlPlaneNode() {
	e.kubectl("taint node %s node-role.kubernetes.io/control-plane-", e.Nodes[0].Name())
	e.kubectl("label node %s %s-", e.Nodes[0].Name(), excludeLabel)
}

func (s labSite) route() *traffic.Route {
	return &traffic.Route{Name: s.address.String(), Address: s.address, Dial: client.Dial}
}

// getUDP is like get for a datagram from the client.
func (s labSite) getUDP(ctx context.Context) error {
	flow, err := s.route().OpenFlow(ctx)
	if err != nil {
		return err
	}
	defer flow.Close()

	response, err := flow.Request(ctx, "ping")
	if err != nil {
		return err
	}
	return s.checkPod("the datagram", response.Pod)
}

func (s labSite) checkPod(source, text string) error {
	if !slices.ContainsFunc(s.pods, func(pod string) bool { return strings.Contains(text, pod) }) {
		return fmt.Errorf("%s names none of the Pods %q:\n%s", source, s.pods, text)
	}
	return nil
}

// hold opens connections to a Service. The caller closes them.
func (l *guideLab) hold(site labSite) *traffic.HeldConns {
	held, err := traffic.Hold(l.t.Context(), traffic.Service{Name: "service", Routes: []traffic.Route{*site.route()}, Held: 4})
	kubetest.Must(l.t, err)
	return held
}
