//go:build long

package cluster_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/traffic"
	"fairlead.dev/fairlead/test/real/cluster"
	"k8s.io/client-go/util/cert"
)

// replaceLab is the README's hub, the cluster prod-a that has joined it as prod, and prod-b with the same workloads.
type replaceLab struct {
	guide
	old, next env
	// certificate is the Ingress's certificate in PEM format.
	certificate []byte
	// services holds the traffic for each path. The first word of a name is the application that must answer.
	services []traffic.Service
}

func newReplaceLab(t *testing.T) *replaceLab {
	network := newPrivateNetwork(t)
	var clusters [3]*cluster.Cluster
	var errs [3]error
	var creating sync.WaitGroup
	for i, name := range []string{"hub", "prod-a", "prod-b"} {
		creating.Go(func() {
			clusters[i], errs[i] = network.CreateWith(t.Context(), name, 1, cluster.Options{Families: cluster.IPv4Only})
		})
	}
	creating.Wait()
	hub, old := setupWith(t, func() ([2]*cluster.Cluster, error) { return [2]*cluster.Cluster(clusters[:2]), errors.Join(errs[:]...) })

	text, err := os.ReadFile("docs/guides/replace-cluster.md")
	kubetest.Must(t, err)
	l := &replaceLab{old: old, next: env{clusters[2], t, hub.Cluster}}
	l.guide = guide{env: hub, text: string(text), sectionTimeout: 10 * time.Minute}
	l.variables = fmt.Sprintf("export KUBECONFIG=%s:%s:%s\n", hub.Kubeconfig, l.old.Kubeconfig, l.next.Kubeconfig)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(l.sh(`kubectl --context hub -n prod get loadbalancers,routes,targetgroups -o yaml
				for c in prod-a prod-b; do kubectl --context $c -n fairlead-system logs -l '!none' --prefix --tail=60; done || true`))
		}
	})

	l.sh("helm install fairlead charts/fairlead --kube-context hub -n fairlead --create-namespace --wait " +
		"--set image=fairlead:latest --set 'addresses={" + addressRange + "}'")
	l.deployWorkloads()
	l.sh(fmt.Sprintf("kubectl fairlead join prod --context hub --tenant-context prod-a --ingress --target-cidr %s/32,%s",
		l.old.Nodes[0].IP(), l.old.PodCIDR))
	l.findServices()
	return l
}

func (l *replaceLab) sh(script string) string {
	l.t.Helper()
	out, err := shellWithin(l.sectionTimeout, client, l.variables+"exec 2>&1\n"+script)
	kubetest.Must(l.t, err)
	return out
}

func (l *replaceLab) deployWorkloads() {
	chain, key, err := cert.GenerateSelfSignedCertKey("shop.example.com", nil, nil)
	kubetest.Must(l.t, err)
	l.certificate = chain

	for _, e := range []env{l.old, l.next} {
		e.useControlPlaneNode()
		// As with kubeadm's --pod-network-cidr.
		e.kubectl(`patch node %[1]s-1 -p '{"spec":{"podCIDR":"%[2]s","podCIDRs":["%[2]s"]}}'`, e.Name, e.PodCIDR)
		e.kubectl("apply --server-side -f bin/gateway-api")
		e.kubectl("create secret tls shop-tls --cert <(echo '%s') --key <(echo '%s')", chain, key)
		for _, app := range []string{"nat", "direct", "pods", "ingress", "gateway"} {
			// The name of a Pod shows its cluster too.
			e.kubectl("run %[1]s-%[2]s --labels app=%[1]s --image %[3]s", app, e.Name, cluster.EchoImage)
		}
		e.kubectl("wait crd --all --for=condition=Established")
		e.kubectl("apply -f test/real/cluster/testdata/replace.yaml")
		e.kubectl("wait pods --all --for=condition=Ready --timeout=2m")
	}
}

// findServices waits until the old cluster answers on each path.
func (l *replaceLab) findServices() {
	address := func(object, path string, port uint16) []traffic.Route {
		l.old.kubectl("wait %s --for=jsonpath='%s' --timeout=2m", object, path)
		ip := netip.MustParseAddr(l.old.kubectl("get %s -o jsonpath='%s'", object, path))
		return []traffic.Route{{Name: object, Address: netip.AddrPortFrom(ip, port), Dial: client.Dial}}
	}
	const inStatus, ofGateway = "{.status.loadBalancer.ingress[0].ip}", "{.status.addresses[0].value}"

	ingress := address("ingress/shop", inStatus, 443)
	l.services = []traffic.Service{
		{Name: "nat", Routes: address("service/nat", inStatus, 20001), Held: 5},
		{Name: "direct", Routes: address("service/direct", inStatus, 20001), Held: 5},
		{Name: "pods", Routes: address("service/pods", inStatus, 20001), Held: 5},
		{Name: "gateway with HTTP", Routes: address("gateway/store", ofGateway, 80), Held: 5},
		{Name: "gateway with TCP", Routes: address("gateway/store", ofGateway, 20001), Held: 5},
		{Name: "ingress", Routes: ingress, Send: func(ctx context.Context) (traffic.Response, error) { return l.getShop(ctx, ingress[0], "hello") }},
	}
	l.eventually("prod-a answers", func() error { return l.checkServedBy(l.old) })
}

// getShop requests the Ingress over HTTPS.
func (l *replaceLab) getShop(ctx context.Context, route traffic.Route, password string) (traffic.Response, error) {
	var body traffic.Response
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+route.Address.String(), nil)
	if err != nil {
		return body, err
	}
	request.Host = "shop.example.com"
	request.SetBasicAuth("ann", password)

	config := &tls.Config{ServerName: request.Host, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(l.certificate)
	transport := &http.Transport{DialContext: client.Dial, DisableKeepAlives: true, TLSClientConfig: config}
	response, err := (&http.Client{Transport: transport, Timeout: traffic.Timeout}).Do(request)
	if err != nil {
		return body, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return body, fmt.Errorf("got the status %s", response.Status)
	}
	return body, json.NewDecoder(response.Body).Decode(&body)
}

func (l *replaceLab) checkServedBy(e env) error {
	for _, s := range l.services {
		send := s.Send
		if send == nil {
			send = func(ctx context.Context) (traffic.Response, error) { return s.Routes[0].Request(ctx, "/") }
		}
		response, err := send(l.t.Context())
		if err != nil {
			return fmt.Errorf("%s: %w", s.Name, err)
		}

		app, _, _ := strings.Cut(s.Name, " ")
		if response.Pod != app+"-"+e.Name {
			return fmt.Errorf("%s: Pod %s answered, want the one in %s", s.Name, response.Pod, e.Name)
		}
		if app == "direct" && !strings.HasPrefix(response.Client, client.IP().String()+":") {
			return fmt.Errorf("%s: the Pod saw the client %s, so the Service is not forwarded directly", s.Name, response.Client)
		}
	}
	return nil
}

// measure sends requests on all paths while action runs, and until it has sent minRequests.
func (l *replaceLab) measure(minRequests int64, action func()) (sent, failed int, problems []string) {
	g := traffic.NewGenerator()
	defer g.Stop()
	for _, s := range l.services {
		app, _, _ := strings.Cut(s.Name, " ")
		s.Rate = 25
		s.Allow = func(pod traffic.Identity, _ time.Time) string {
			if !strings.HasPrefix(pod.Pod, app+"-") {
				return "the request reached Pod " + pod.Pod
			}
			return ""
		}
		g.Add(l.t.Context(), s)
	}

	reports, err := g.Measure(l.t.Context(), func(context.Context) error {
		action()
		l.eventually("enough requests are sent", func() error {
			var total int64
			for _, count := range g.Counts() {
				total += count.Sent
			}
			if total < minRequests {
				return fmt.Errorf("sent %d of %d", total, minRequests)
			}
			return nil
		})
		return nil
	})
	kubetest.Must(l.t, err)

	for _, r := range reports {
		l.t.Log(r.String())
		sent += r.Sent
		failed += r.Failed
		if problem := r.CheckFailures(); problem != "" {
			problems = append(problems, problem)
		}
	}
	return sent, failed, problems
}

func (l *replaceLab) expectNoFailures(minRequests int64, action func()) {
	sent, failed, problems := l.measure(minRequests, action)
	l.t.Logf("%d of %d requests failed", failed, sent)
	if len(problems) > 0 {
		l.t.Fatal(strings.Join(problems, "\n"))
	}
}

// published describes the addresses and hostnames of the Tenant's objects, and the identities of their allocations.
func (l *replaceLab) published() string {
	return l.sh(`kubectl --context hub -n prod get loadbalancers,routes \
			-o jsonpath='{range .items[*]}{.metadata.uid} {.status.addresses} {.spec.virtualHosts[*].hostnames}{"\n"}{end}'
		kubectl --context hub get addresses.fairlead.dev,dnsrecords -o jsonpath='{range .items[*]}{.metadata.name} {.metadata.uid}{"\n"}{end}'`)
}

// TestReplaceCluster follows the guide: it moves, goes back, moves again and finishes.
func TestReplaceCluster(t *testing.T) {
	l := newReplaceLab(t)
	before := l.published()

	t.Log("A move that would lose the password is refused.")
	l.next.kubectl("annotate ingress shop nginx.ingress.kubernetes.io/auth-type- nginx.ingress.kubernetes.io/auth-secret-")
	l.fails("kubectl fairlead replace prod --context hub --from-context prod-a --to-context prod-b", "it would lose a restriction")
	l.next.kubectl("apply -f test/real/cluster/testdata/replace.yaml")
	l.run("Compare the clusters")

	// The held connections must outlive the measurement, which ends long before the drain timeout.
	l.expectNoFailures(20_000, func() {
		for _, step := range []struct {
			section  string
			servedBy env
		}{{"Move", l.next}, {"Go back", l.old}, {"Move", l.next}} {
			started := time.Now()
			l.run(step.section)
			t.Logf("%s took %s", step.section, time.Since(started).Round(time.Second))
			kubetest.Must(t, l.checkServedBy(step.servedBy))
		}
	})
	if _, err := l.getShop(t.Context(), l.services[len(l.services)-1].Routes[0], "wrong"); err == nil {
		t.Error("the Ingress accepts a wrong password")
	}
	l.eventually("the old agent reports its rejected credentials", func() error {
		return contains("the log", l.old.kubectl("-n fairlead-system logs -l '!none' --tail=-1"), "the hub rejected the token")
	})

	l.sh(`kubectl --context hub patch tenant prod --type merge -p '{"spec":{"maxDrainTimeout":"30s"}}'`)
	l.expectNoFailures(0, func() { l.run("Finish") })
	if after := l.published(); after != before {
		t.Errorf("the published objects changed from\n%s\nto\n%s", before, after)
	}
	hub := l.sh("kubectl --context hub -n prod get tenants,loadbalancers,routes,targetgroups,routecertificates -o yaml")
	for _, trace := range []string{l.old.Nodes[0].IP().String(), l.old.PodCIDR.String(), "prod-a"} {
		if strings.Contains(hub, trace) {
			t.Errorf("the hub still names %s:\n%s", trace, hub)
		}
	}
	kubetest.Must(t, contains("the output", l.sh("kubectl fairlead status --context hub"), "No problems"))
	l.old.kubectl("delete -f test/real/cluster/testdata/replace.yaml --timeout=1m")

	t.Log("Control: the measurement notices when the new cluster loses a Pod.")
	if _, failed, _ := l.measure(0, func() { l.next.kubectl("delete pod nat-prod-b --now") }); failed == 0 {
		t.Error("no request failed")
	}
}
