package manager_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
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

	// announcement is reported in the status. Replace it instead of modifying it.
	announcement *v1alpha1.ProxyAnnouncement

	tunnel                *v1alpha1.ProxyTunnel
	unreachableConnectors []int32

	// hubChangedReason, if set, makes the proxy report that the hub was restored or replaced, and
	// that it has stopped applying changes.
	hubChangedReason string
	claims           []v1alpha1.AddressClaim // addresses that the proxy still serves after a hub restore
	epoch            int64

	// syncing guards the fields of this group.
	syncing sync.Mutex
	objects hubObjects
	watches []*watchedList // one for each field of objects
	// reported and status are the result of the last successful sync.
	reported map[string]*v1alpha1.ProxyReport
	status   v1alpha1.ProxyStatus

	renewing sync.Mutex
	// stopRenewing stops the periodic Lease renewal.
	stopRenewing func()
}

// hubObjects holds the objects from which a proxy builds its configuration.
type hubObjects struct {
	balancers clusterv1.LoadBalancerList
	groups    v1alpha1.TargetGroupList
	addresses v1alpha1.AddressList
	classes   v1alpha1.LoadBalancerClassList
	tenants   v1alpha1.TenantList
	routes    v1alpha1.RouteList
}

// lists returns the lists by their key in status.appliedResourceVersions.
func (o *hubObjects) lists() map[string]client.ObjectList {
	return map[string]client.ObjectList{
		proxystate.LoadBalancers: &o.balancers,
		proxystate.TargetGroups:  &o.groups,
		proxystate.Addresses:     &o.addresses,
		proxystate.Classes:       &o.classes,
		proxystate.Tenants:       &o.tenants,
		proxystate.Routes:        &o.routes,
	}
}

const renewInterval = time.Second

// startFakeProxy registers a fake proxy in the scenario's proxy pool and starts renewing its Lease.
func (h *hub) startFakeProxy(name string) *fakeProxy {
	h.t.Helper()
	name = h.name + "-" + name
	s := &fakeProxy{hub: h, name: name, instanceID: rand.String(8), rejected: map[string][]v1alpha1.FrontendProblem{}}
	for _, list := range s.objects.lists() {
		s.watches = append(s.watches, h.watchList(list))
	}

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

func (s *fakeProxy) renew() {
	s.t.Helper()
	if err := s.tryRenew(s.t.Context()); err != nil {
		s.t.Fatalf("renewing the lease of %s: %v", s.name, err)
	}
}

// renewOnRequest renews the Lease whenever a manager requests it, until the test ends.
func (s *fakeProxy) renewOnRequest() {
	answered := ""
	own := &v1alpha1.ProxyList{}
	watched := s.watchList(own, client.MatchingFields{"metadata.name": s.name})
	s.repeat(fastInterval, func(ctx context.Context) error {
		if err := watched.update(ctx); err != nil || len(own.Items) == 0 {
			return err
		}
		request := own.Items[0].Annotations[v1alpha1.AnnotationRenewRequest]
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
	poll.Eventually(s.t, waitTimeout, "fake proxy "+s.name+" to apply", func(ctx context.Context) error {
		return s.sync(ctx, (*watchedList).reload)
	})
}

// apply applies the changes that the proxy's watches have delivered.
func (s *fakeProxy) apply(ctx context.Context) error { return s.sync(ctx, (*watchedList).update) }

// sync reads each kind of object, and then writes the reports and the status if they have changed.
func (s *fakeProxy) sync(ctx context.Context, read func(*watchedList, context.Context) error) error {
	s.syncing.Lock()
	defer s.syncing.Unlock()

	// The API server delays each consistent list by up to 100 ms.
	errs := make([]error, len(s.watches))
	var reads sync.WaitGroup
	for i, w := range s.watches {
		reads.Go(func() { errs[i] = read(w, ctx) })
	}
	reads.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}

	reports, status := s.desiredReports(), s.desiredStatus()
	status.ReportResourceVersion = s.status.ReportResourceVersion
	if !reflect.DeepEqual(reports, s.reported) {
		s.reported = nil
		version, err := s.report(ctx, reports)
		if err != nil {
			return err
		}
		status.ReportResourceVersion = version
	}
	if !reflect.DeepEqual(status, s.status) {
		if err := s.writeStatus(ctx, *status.DeepCopy()); err != nil {
			return err
		}
	}
	s.reported, s.status = reports, status
	return nil
}

// desiredReports returns the proxy's reports by namespace.
func (s *fakeProxy) desiredReports() map[string]*v1alpha1.ProxyReport {
	want := map[string]*v1alpha1.ProxyReport{}
	in := func(namespace string) *v1alpha1.ProxyReport {
		if want[namespace] == nil {
			want[namespace] = &v1alpha1.ProxyReport{ObjectMeta: metav1.ObjectMeta{Namespace: namespace, Name: s.name}, InstanceID: s.instanceID}
		}
		return want[namespace]
	}
	for namespace, refused := range s.rejected {
		in(namespace).Rejected = slices.Clone(refused)
	}
	if len(s.unreachableConnectors) > 0 {
		in(s.hub.name).UnreachableConnectors = s.unreachableConnectors
	}
	if len(s.unhealthy) > 0 {
		in(s.hub.name).Targets = append(in(s.hub.name).Targets, s.unhealthy...)
	}
	for _, served := range s.claims {
		if !isAllocated(s.objects.addresses.Items, s.hub.name, served) {
			in(s.hub.name).AddressClaims = append(in(s.hub.name).AddressClaims, served)
		}
	}
	for _, a := range s.objects.addresses.Items {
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
	for _, g := range s.objects.groups.Items {
		if g.Namespace != s.hub.name && !slices.Contains(s.extraNamespaces, g.Namespace) {
			continue
		}
		for _, t := range g.Spec.Targets {
			if t.State == v1alpha1.TargetDraining {
				e := v1alpha1.ReportedTarget{
					TargetGroup: g.Name, GroupUID: string(g.UID), Target: t.Name, TargetUID: t.UID, Address: t.PrimaryAddress(), State: v1alpha1.ReportedGone,
				}
				if n := s.targetConns[t.Name] + s.targetConns[g.Name+"/"+t.Name]; n > 0 {
					e.State, e.OpenConnections = v1alpha1.ReportedDraining, n
				}
				in(g.Namespace).Targets = append(in(g.Namespace).Targets, e)
			}
		}
	}
	return want
}

func (s *fakeProxy) desiredStatus() v1alpha1.ProxyStatus {
	status := v1alpha1.ProxyStatus{InstanceID: s.instanceID, Phase: v1alpha1.ProxyServing, Epoch: s.epoch, ResyncedEpoch: s.epoch}
	status.Announcement = s.announcement
	status.Tunnel = s.tunnel
	if s.hubChangedReason != "" {
		meta.SetStatusCondition(&status.Conditions, metav1.Condition{Type: v1alpha1.ConditionHubChanged, Status: metav1.ConditionTrue, Reason: s.hubChangedReason})
		return status
	}
	status.AppliedResourceVersions = v1alpha1.ResourceVersions{}
	for kind, list := range s.objects.lists() {
		status.AppliedResourceVersions[kind] = list.GetResourceVersion()
	}
	return status
}

func (s *fakeProxy) writeStatus(ctx context.Context, status v1alpha1.ProxyStatus) error {
	p := &v1alpha1.Proxy{}
	if err := s.API.Get(ctx, client.ObjectKey{Name: s.name}, p); err != nil {
		return err
	}
	status.Sequence = p.Status.Sequence + 1
	p.Status = status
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
	want = maps.Clone(want)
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
		next := want[have.Namespace].DeepCopy()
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
	for _, report := range want {
		next := report.DeepCopy()
		if err := s.API.Create(ctx, next); err != nil {
			return "", fmt.Errorf("creating a report: %w", err)
		}
		note(next.ResourceVersion)
	}
	return newest, nil
}
