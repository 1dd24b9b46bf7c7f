package integration_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ack"
	"fairlead.dev/fairlead/test/framework/poll"
	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/rand"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// fakeProxy writes ProxyReports and then its Proxy status, in the same order as a real proxy, but
// serves no traffic. It syncs only when the test tells it to, and renews its Lease until
// stopRenewing is called.
type fakeProxy struct {
	*hub
	name            string
	instanceID      string
	rejected        map[string][]v1alpha1.FrontendProblem // ports to report as failed, by namespace
	unhealthy       []v1alpha1.ReportedTarget             // targets to report as unhealthy
	addressConns    int64                                 // connections still open on addresses that are being released
	targetConns     map[string]int64                      // open connections to draining targets, by "target" or "group/target"
	extraNamespaces []string                              // other namespaces whose targets are reported

	// hubChangedReason, if set, makes the proxy report that the hub was restored or replaced, and
	// that it has stopped applying changes.
	hubChangedReason string
	claims           []v1alpha1.AddressClaim // addresses that the proxy still serves after a hub restore
	epoch            int64

	renewing sync.Mutex
	// stopRenewing stops the periodic Lease renewal.
	stopRenewing func()
}

const renewInterval = time.Second

// startFakeProxy registers a fake proxy in the scenario's proxy pool and starts renewing its Lease.
func (h *hub) startFakeProxy(name string) *fakeProxy {
	h.t.Helper()
	name = h.name + "-" + name
	s := &fakeProxy{hub: h, name: name, instanceID: rand.String(8), rejected: map[string][]v1alpha1.FrontendProblem{}}
	p := &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.ProxySpec{Pool: h.name}}
	h.Create(h.t, p)
	poll.Eventually(h.t, waitTimeout, "the proxy instance to be registered", func(ctx ctx) error {
		if err := h.API.Get(ctx, client.ObjectKeyFromObject(p), p); err != nil {
			return err
		}
		p.Status.InstanceID, p.Status.Sequence, p.Status.Phase = s.instanceID, 1, v1alpha1.ProxyStarting
		return h.API.Status().Update(ctx, p)
	})
	s.renew()
	s.stopRenewing = s.repeat(renewInterval, func(ctx context.Context) error {
		_ = s.tryRenew(ctx) // some tests stop the API server; the next tick retries
		return nil
	})
	return s
}

// fastInterval is the period of a fake proxy's optional background loops.
const fastInterval = 100 * time.Millisecond

// renewFrequently renews the Lease at fastInterval until the test ends, so that a new manager sees
// a renewal quickly.
func (s *fakeProxy) renewFrequently() { s.repeat(fastInterval, s.tryRenew) }

func (s *fakeProxy) renew() {
	s.t.Helper()
	if err := s.tryRenew(s.t.Context()); err != nil {
		s.t.Fatalf("renewing the lease of %s: %v", s.name, err)
	}
}

// renewOnRequest renews the Lease whenever a manager requests it, until the test ends.
func (s *fakeProxy) renewOnRequest() {
	answered := ""
	s.repeat(fastInterval, func(ctx context.Context) error {
		p := &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{Name: s.name}}
		if err := s.API.Get(ctx, client.ObjectKeyFromObject(p), p); err != nil {
			return err
		}
		request := p.Annotations[v1alpha1.AnnotationRenewRequest]
		if request == answered {
			return nil
		}
		if err := s.tryRenew(ctx); err != nil {
			return err
		}
		answered = request
		return nil
	})
}

func (s *fakeProxy) tryRenew(ctx context.Context) error {
	s.renewing.Lock()
	defer s.renewing.Unlock()
	now := metav1.NewMicroTime(time.Now())
	l := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: s.name}}
	err := s.API.Get(ctx, client.ObjectKeyFromObject(l), l)
	if client.IgnoreNotFound(err) != nil {
		return err
	}
	l.Spec.HolderIdentity, l.Spec.RenewTime = &s.name, &now
	l.Annotations = map[string]string{v1alpha1.AnnotationInstanceID: s.instanceID}
	if err != nil {
		return s.API.Create(ctx, l)
	}
	return s.API.Update(ctx, l)
}

// expireLease simulates an unreachable proxy by deleting its Lease.
func (s *fakeProxy) expireLease() {
	s.t.Helper()
	s.stopRenewing()
	s.Delete(s.t, &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: s.name}})
}

// run makes the fake proxy keep applying the hub's configuration until the test ends.
func (s *fakeProxy) run() { s.repeat(fastInterval, s.apply) }

// repeat calls f periodically until the test ends or stop is called. The test fails only if the
// last call failed.
func (s *fakeProxy) repeat(interval time.Duration, f func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() {
		var last error
		tick := time.NewTicker(interval)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
				ended <- last
				return
			case <-tick.C:
			}
			if err := f(ctx); ctx.Err() == nil {
				last = err
			}
		}
	}()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			s.t.Errorf("fake proxy %s: %v", s.name, err)
		}
	})
	s.t.Cleanup(stop)
	return stop
}

// catchUp makes the fake proxy apply the hub's current configuration. It retries on errors such as
// conflicts.
func (s *fakeProxy) catchUp() {
	s.t.Helper()
	poll.Eventually(s.t, waitTimeout, "fake proxy "+s.name+" to apply", s.apply)
}

func (s *fakeProxy) apply(ctx context.Context) error {
	var lbs clusterv1.LoadBalancerList
	var groups v1alpha1.TargetGroupList
	var addresses v1alpha1.AddressList
	var classes v1alpha1.LoadBalancerClassList
	var tenants v1alpha1.TenantList
	var routes v1alpha1.RouteList
	for _, l := range []client.ObjectList{&lbs, &groups, &addresses, &classes, &tenants, &routes} {
		if err := s.API.List(ctx, l); err != nil {
			return err
		}
	}
	want := map[string]*v1alpha1.ProxyReport{}
	in := func(namespace string) *v1alpha1.ProxyReport {
		if want[namespace] == nil {
			want[namespace] = &v1alpha1.ProxyReport{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: s.name}, InstanceID: s.instanceID}
		}
		return want[namespace]
	}
	for namespace, refused := range s.rejected {
		in(namespace).Rejected = refused
	}
	if len(s.unhealthy) > 0 {
		in(s.hub.name).Targets = append(in(s.hub.name).Targets, s.unhealthy...)
	}
	for _, served := range s.claims {
		if !isAllocated(addresses.Items, s.hub.name, served) {
			in(s.hub.name).AddressClaims = append(in(s.hub.name).AddressClaims, served)
		}
	}
	for _, a := range addresses.Items {
		if a.Spec.Phase != v1alpha1.AddressReleasing || a.Spec.ProxyPool != s.hub.name {
			continue
		}
		e := v1alpha1.ReportedAddress{Name: a.Name, UID: string(a.UID), State: v1alpha1.ReportedGone}
		if s.addressConns > 0 {
			e.State, e.OpenConnections = v1alpha1.ReportedDraining, s.addressConns
		}
		for _, h := range a.Spec.Holders {
			in(h.Namespace).Addresses = append(in(h.Namespace).Addresses, e)
		}
	}
	for _, g := range groups.Items {
		if g.Namespace != s.hub.name && !slices.Contains(s.extraNamespaces, g.Namespace) {
			continue
		}
		for _, t := range g.Spec.Targets {
			if t.State == v1alpha1.TargetDraining && len(t.Addresses) > 0 { // proxies ignore targets without an address
				e := v1alpha1.ReportedTarget{
					TargetGroup: g.Name, GroupUID: string(g.UID), Target: t.Name, TargetUID: t.UID, Address: t.Addresses[0], State: v1alpha1.ReportedGone,
				}
				if n := s.targetConns[t.Name] + s.targetConns[g.Name+"/"+t.Name]; n > 0 {
					e.State, e.OpenConnections = v1alpha1.ReportedDraining, n
				}
				in(g.Namespace).Targets = append(in(g.Namespace).Targets, e)
			}
		}
	}
	reports, err := s.report(ctx, want)
	if err != nil {
		return err
	}
	p := &v1alpha1.Proxy{}
	if err := s.API.Get(ctx, client.ObjectKey{Name: s.name}, p); err != nil {
		return err
	}
	next := v1alpha1.ProxyStatus{
		InstanceID: s.instanceID, Sequence: p.Status.Sequence, Phase: v1alpha1.ProxyServing, ReportResourceVersion: reports,
		AppliedResourceVersions: v1alpha1.ResourceVersions{
			ack.LoadBalancers: lbs.ResourceVersion, ack.TargetGroups: groups.ResourceVersion, ack.Addresses: addresses.ResourceVersion,
			ack.Classes: classes.ResourceVersion, ack.Tenants: tenants.ResourceVersion, ack.Routes: routes.ResourceVersion,
		},
	}
	next.Epoch, next.ResyncedEpoch = s.epoch, s.epoch
	if s.hubChangedReason != "" {
		next.AppliedResourceVersions = nil
		meta.SetStatusCondition(&next.Conditions, metav1.Condition{Type: v1alpha1.ConditionHubChanged, Status: metav1.ConditionTrue, Reason: s.hubChangedReason})
	}
	wasChanged := meta.IsStatusConditionTrue(p.Status.Conditions, v1alpha1.ConditionHubChanged)
	if wasChanged == (s.hubChangedReason != "") && maps.Equal(next.AppliedResourceVersions, p.Status.AppliedResourceVersions) && next.ReportResourceVersion == p.Status.ReportResourceVersion && p.Status.InstanceID == s.instanceID {
		return nil
	}
	next.Sequence++
	p.Status = next
	return s.API.Status().Update(ctx, p)
}

// isAllocated reports whether an Address object allocates the claimed address and ports to the
// LoadBalancer that the claim names.
func isAllocated(addresses []v1alpha1.Address, namespace string, served v1alpha1.AddressClaim) bool {
	for _, a := range addresses {
		if a.Name != served.Address || a.Spec.Phase == v1alpha1.AddressReleasing {
			continue
		}
		for _, h := range a.Spec.Holders {
			if h.Namespace == namespace && h.Name == served.LoadBalancer && !slices.ContainsFunc(served.Ports, func(p string) bool { return !slices.Contains(h.Ports, p) }) {
				return true
			}
		}
	}
	return false
}

// report makes the proxy's ProxyReports match want and returns their newest resource version.
func (s *fakeProxy) report(ctx context.Context, want map[string]*v1alpha1.ProxyReport) (string, error) {
	var list v1alpha1.ProxyReportList
	if err := s.API.List(ctx, &list); err != nil {
		return "", err
	}
	newest := ""
	note := func(version string) {
		if len(version) > len(newest) || len(version) == len(newest) && version > newest {
			newest = version
		}
	}
	for i := range list.Items {
		have := &list.Items[i]
		if have.Name != s.name {
			continue
		}
		next := want[have.Namespace]
		delete(want, have.Namespace)
		if next == nil {
			if err := s.API.Delete(ctx, have); client.IgnoreNotFound(err) != nil {
				return "", err
			}
			continue
		}
		next.ResourceVersion = have.ResourceVersion
		if err := s.API.Update(ctx, next); err != nil {
			return "", fmt.Errorf("updating a report: %w", err)
		}
		note(next.ResourceVersion)
	}
	for _, next := range want {
		if err := s.API.Create(ctx, next); err != nil {
			return "", fmt.Errorf("creating a report: %w", err)
		}
		note(next.ResourceVersion)
	}
	return newest, nil
}
