//go:build e2e || long

package soak

import (
	"context"
	"crypto/sha1"
	"encoding/base64"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/lan"
	"github.com/go-logr/logr"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"
)

const (
	// tenant is the cluster under test. neighbor is a namespace of the hub, which stands for another tenant.
	tenant, neighbor = "shop", "default"
	user, password   = "ann", "secret"
	// guardedServices is high enough that most proxies have the address of one.
	guardedServices = 3
	// apiTimeout limits each request to an API server, which may be frozen.
	apiTimeout = 3 * time.Second
)

// world is a running Topology, and what the test knows about it.
type world struct {
	*lan.Lab
	t        *testing.T
	topology Topology
	site     *lan.Site
	noisy    noisyNeighbor
	began    time.Time
	// partitions counts the partitions so far, to give their rules unique names.
	partitions int
	// scarceCycles counts how often the tenant has asked for the scarce address.
	scarceCycles int
	// baseline is the inventory before the first round.
	baseline inventory

	// mu guards the fields below, and those of the requesters.
	mu         sync.Mutex
	requesters []*requester
	// excused lists the periods in which requests may fail.
	excused []*period
	// faults are those of the current round, from the first one until everything has recovered.
	faults []Fault
	// scarceOwner is the namespace that should have the only address of the class scarce, or "".
	scarceOwner string
	timeline    []string
	violations  map[string]int
}

// startLab starts a Lab whose logs remain if the test fails.
func startLab(t *testing.T, o lan.Options) *lan.Lab {
	ctrllog.SetLogger(logr.Discard()) // controller-runtime prints a stack trace if no logger is set.
	dir, err := os.MkdirTemp("", "soak")
	kubetest.Must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the logs are in %s", dir)
		} else {
			os.RemoveAll(dir)
		}
	})

	o.Binary = os.Getenv("FAIRLEAD_SOAK_BINARY")
	lab, err := lan.StartWith(t.Context(), dir, o)
	kubetest.Must(t, err)
	t.Cleanup(lab.Close)
	return lab
}

func startWorld(t *testing.T, topology Topology) *world {
	options := lan.TunnelOptions()
	options.Proxies, options.Cloud, options.SmallDisks = topology.Proxies, topology.Entry == External, true
	options.EnvoyMemory = envoyMemory
	w := &world{Lab: startLab(t, options), t: t, topology: topology, began: time.Now(), violations: map[string]int{}}
	t.Cleanup(w.report)

	ctx := t.Context()
	if topology.Entry == BGP {
		w.must(w.StartBIRD(ctx, lan.BGPPassword, true))
	}
	w.must(w.Apply(ctx, w.scarceClass()))

	// The tenant joins proxies that already serve its neighbor.
	w.must(w.Apply(ctx, lan.LoadBalancer("other", "className: "+w.class()+", "+w.family())))
	var err error
	w.site, err = w.AddSiteWith(ctx, lan.SiteOptions{
		Name:       tenant,
		TargetType: map[Targets]v1alpha1.TargetType{NodePorts: v1alpha1.TargetTypeNodePort, Pods: v1alpha1.TargetTypePod}[topology.Targets],
		Classes:    []string{w.class(), "scarce"},
		DualStack:  topology.IPv6,

		ConnectionQuota: connectionQuota,
	})
	w.must(err)

	w.createObjects(ctx)
	w.startRequesters()
	w.addNoisyNeighbor(ctx)
	if !w.awaitRecovery() {
		t.FailNow()
	}
	w.baseline, err = w.takeInventory(ctx)
	w.must(err)
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	kubetest.Must(w.t, err)
}

func (w *world) class() string {
	return map[Entry]string{ARP: "layer2", BGP: "bgp", External: "cloud"}[w.topology.Entry]
}

// scarceAddress returns the address that goes from the tenant to its neighbor. Behind an external load balancer,
// it is internal. Each cycle has a new one, because no tenant can take an address that is reserved for the hub.
func (w *world) scarceAddress() string {
	prefixes := map[Entry][2]string{
		ARP:      {"10.1.15.", "fd01::2:"},
		BGP:      {"10.9.1.", "fd09:1::"},
		External: {"198.19.1.", "fd19:1::"},
	}[w.topology.Entry]
	prefix := prefixes[0]
	if w.topology.IPv6 {
		prefix = prefixes[1]
	}
	return fmt.Sprint(prefix, 100+w.scarceCycles%100)
}

func (w *world) scarceClass() string {
	var pool, proxy string
	switch w.topology.Entry {
	case BGP:
		proxy = "announce: BGP"
	case External:
		pool = "externalLoadBalancer: " + lan.CloudSettings
	}
	const manifests = `
{kind: AddressPool, metadata: {name: scarce}, spec: {allowedConsumers: {namespaceSelector: {}}, ranges: ["%[1]s-%[1]s"], %[2]s}}
{kind: LoadBalancerClass, metadata: {name: scarce}, spec: {addressPools: [scarce], proxy: {pool: edge, %[3]s}}}`
	return fmt.Sprintf(manifests, w.scarceAddress(), pool, proxy)
}

func (w *world) family() string {
	if w.topology.IPv6 {
		return "ipFamilies: [IPv6]"
	}
	return "ipFamilies: [IPv4]"
}

func (w *world) service(name, annotations string, fields ...string) string {
	return lan.Service(name, lan.HTTPPort, annotations, strings.Join(append(fields, w.family()), ", "))
}

func (w *world) ingress(name string, needsPassword bool) string {
	var annotations string
	if needsPassword {
		annotations = "nginx.ingress.kubernetes.io/auth-type: basic, nginx.ingress.kubernetes.io/auth-secret: users"
	}
	return strings.Replace(lan.Ingress(name, "/"+name, annotations), "spec: {selector", "spec: {"+w.family()+", selector", 1)
}

// guardedObjects returns the manifests of the objects that are restricted in some rounds.
func (w *world) guardedObjects(restricted bool) string {
	manifests := w.ingress("guarded", restricted)
	for i := range guardedServices {
		var fields []string
		if restricted {
			fields = append(fields, `loadBalancerSourceRanges: [192.0.2.0/24, "2001:db8::/32"]`)
		}
		manifests += w.service(fmt.Sprint("guarded-", i), "", fields...)
	}
	return manifests
}

func (w *world) createObjects(ctx context.Context) {
	hash := sha1.Sum([]byte(password))
	manifests := fmt.Sprintf(`{apiVersion: v1, kind: Secret, metadata: {name: users, namespace: default}, stringData: {auth: "%s:{SHA}%s"}}`+"\n",
		user, base64.StdEncoding.EncodeToString(hash[:]))
	manifests += w.service("web", "") + w.ingress("open", false) + w.ingress("private", true) + w.guardedObjects(false)
	w.requesters = []*requester{
		{name: "web", owner: tenant, kind: tcpService},
		{name: "web", owner: tenant, kind: udpService},
		{name: "open", owner: tenant, kind: ingress},
		{name: "private", owner: tenant, kind: ingress, logsIn: true},
		{name: "guarded", owner: tenant, kind: ingress, isGuarded: true},
		{name: "other", owner: neighbor, kind: tcpService},
		{name: "scarce", owner: tenant, kind: tcpService, isTemporary: true},
		{name: "scarce", owner: neighbor, kind: tcpService, isTemporary: true},
	}
	for i := range guardedServices {
		w.requesters = append(w.requesters, &requester{name: fmt.Sprint("guarded-", i), owner: tenant, kind: tcpService, isGuarded: true})
	}
	if w.topology.Direct {
		manifests += w.service("local", "", "externalTrafficPolicy: Local")
		w.requesters = append(w.requesters, &requester{name: "local", owner: tenant, kind: tcpService, isDirect: true})
	}

	w.must(w.site.Apply(ctx, manifests))
}

// note adds to the timeline.
func (w *world) note(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.noteLocked(format, args...)
}

func (w *world) noteLocked(format string, args ...any) {
	line := fmt.Sprintf("%s %5.1fs  %s", time.Now().Format(time.TimeOnly), time.Since(w.began).Seconds(), fmt.Sprintf(format, args...))
	w.timeline = append(w.timeline, line)
}

// violateLocked records that a rule is broken. Only the first violation for each subject and round enters the timeline.
func (w *world) violateLocked(rule Rule, subject, details string) {
	key := fmt.Sprintf("%q is broken for %s under %v", rule, subject, w.faults)
	if w.violations[key]++; w.violations[key] == 1 {
		w.noteLocked("VIOLATION: %s: %s", key, details)
		w.t.Log(w.timeline[len(w.timeline)-1])
	}
}

func (w *world) violate(rule Rule, subject, details string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.violateLocked(rule, subject, details)
}

// report prints the number of requests, and after a failure, the timeline.
func (w *world) report() {
	w.mu.Lock()
	defer w.mu.Unlock()
	var sent, failed, refused int
	for _, x := range w.requesters {
		sent, failed, refused = sent+x.sent, failed+x.failed, refused+x.refused
	}
	w.t.Logf("%d requests: %d failed, and restrictions that were reported as applied refused %d", sent, failed, refused)

	for _, key := range slices.Sorted(maps.Keys(w.violations)) {
		w.t.Errorf("%d times: %s", w.violations[key], key)
	}
	if w.t.Failed() {
		w.t.Logf("the timeline with %s:\n%s", w.topology, strings.Join(w.timeline, "\n"))
	}
}
