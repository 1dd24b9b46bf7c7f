//go:build e2e || long

package soak

import (
	"crypto/x509"
	"fmt"
	"maps"
	"net/netip"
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
	// apiTimeout limits each request to an API server, which may be frozen.
	apiTimeout = 3 * time.Second
	// statusTimeout lets `fairlead status` give up by itself if the hub is frozen.
	statusTimeout = 40 * time.Second
)

// world is a running Topology, and what the test knows about it.
type world struct {
	*lan.Lab
	t        *testing.T
	topology Topology
	// sites holds the clusters of tenant and neighbor. site is the first.
	sites []*lan.Site
	site  *lan.Site
	noisy noisyNeighbor
	began time.Time
	// trusted holds the clusters' certificates.
	trusted        *x509.CertPool
	allowedClient  netip.Addr
	stopRequesters func()
	// partitions counts the partitions so far, to give their rules unique names.
	partitions int
	// scarceCycles counts how often the tenant has asked for the scarce address.
	scarceCycles int
	// baseline is the inventory before the first round.
	baseline inventory

	// mu guards the fields below, and those of the requesters.
	mu         sync.Mutex
	requesters []*requester
	tally      tally
	// isStarting is true until all clients have succeeded for the first time.
	isStarting bool
	// faults are those of the current round, from the first one until everything has recovered. repaired is
	// zero until their repair.
	faults             []Fault
	injected, repaired time.Time
	// isRestricted is what the user has last asked for. passwordVersion is the resource version of the Secret
	// that has the matching password, or "" until the user has written that.
	isRestricted    bool
	passwordVersion string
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
	lab, err := lan.Start(t.Context(), dir, o)
	kubetest.Must(t, err)
	t.Cleanup(lab.Close)
	return lab
}

func startWorld(t *testing.T, topology Topology) *world {
	options := lan.TunnelOptions()
	options.Proxies, options.Cloud, options.SmallDisks = topology.Proxies, topology.Entry == External, true
	options.EnvoyMemory = envoyMemory
	w := &world{
		Lab:        startLab(t, options),
		t:          t,
		topology:   topology,
		began:      time.Now(),
		trusted:    x509.NewCertPool(),
		isStarting: true,
		violations: map[string]int{},
	}
	t.Cleanup(w.report)

	ctx := t.Context()
	if topology.Entry == BGP {
		w.must(w.StartBIRD(ctx, lan.BGPPassword, true))
	}
	w.must(w.Apply(ctx, w.scarceClass()+w.sharedClass()))
	w.allowedClient = w.addClientAddress(allowedIPv4, allowedIPv6)

	// The clusters join proxies that already serve another LoadBalancer.
	w.must(w.Apply(ctx, lan.LoadBalancer("other", "className: "+w.class()+", "+w.family())))
	for _, name := range []string{tenant, neighbor} {
		site, err := w.AddSiteWith(ctx, lan.SiteOptions{
			Name:       name,
			TargetType: map[Targets]v1alpha1.TargetType{NodePorts: v1alpha1.TargetTypeNodePort, Pods: v1alpha1.TargetTypePod}[topology.Targets],
			Classes:    []string{w.class(), "scarce", "shared", "spare"},
			DualStack:  topology.IPv6,
			GatewayAPI: name == tenant,

			ConnectionQuota: connectionQuota,
		})
		w.must(err)
		w.sites = append(w.sites, site)
	}
	w.site = w.sites[0]

	w.createObjects(ctx)
	w.startRequesters()
	w.addNoisyNeighbor(ctx)
	if !w.awaitRecovery() {
		t.FailNow()
	}
	baseline, err := w.takeInventory(ctx)
	w.must(err)
	w.baseline = baseline
	return w
}

func (w *world) must(err error) {
	w.t.Helper()
	kubetest.Must(w.t, err)
}

// addClientAddress gives the clients' host further addresses, and returns the one in the topology's IP family.
func (w *world) addClientAddress(ipv4, ipv6 string) netip.Addr {
	_, err := lan.Shell(w.Remote, fmt.Sprintf("ip address add %s/32 dev lo; ip address add %s/128 dev lo", ipv4, ipv6))
	w.must(err)
	_, err = lan.Shell(w.Router, fmt.Sprintf("ip route add %s via fd03::10", ipv6))
	w.must(err)

	if w.topology.IPv6 {
		return netip.MustParseAddr(ipv6)
	}
	return netip.MustParseAddr(ipv4)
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
	w.t.Logf("%d requests: %d failed, %d others were retransmitted, and restrictions that were reported as applied refused %d",
		w.tally.sent, w.tally.failed, w.tally.retransmitted, w.tally.refused)
	w.t.Logf("%d long-lived connections: %d were lost", w.tally.held, w.tally.lost)

	for _, key := range slices.Sorted(maps.Keys(w.violations)) {
		w.t.Errorf("%d times: %s", w.violations[key], key)
	}
	if w.t.Failed() {
		w.t.Logf("the timeline with %s:\n%s", w.topology, strings.Join(w.timeline, "\n"))
	}
}
