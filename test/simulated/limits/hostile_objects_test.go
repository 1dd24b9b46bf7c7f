//go:build long

package limits_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testHostileAddressRequests checks that requests for unavailable addresses are rejected without
// revealing which tenant holds them.
func testHostileAddressRequests(t *testing.T, s *hostileFixture) {
	theirs := loadBalancer("quiet", "requestable", s.alpha)
	theirs.Spec.ClassName, theirs.Spec.Addresses = "requests", []string{s.Address(200).String()}
	s.Create(s.t, theirs)
	s.waitForServing(theirs)
	allocated, accepted := clusterv1.ConditionAddressAllocated, clusterv1.ConditionAccepted
	cases := []struct {
		name              string
		class             string
		pools, addresses  []string
		families          []clusterv1.IPFamily
		condition, reason string
		says              []string
	}{
		{name: "another-tenants", class: "requests", addresses: []string{s.Address(200).String()}, condition: allocated, reason: clusterv1.ReasonAddressInUse, says: []string{s.Address(200).String()}},
		{name: "not-requestable", class: class, addresses: []string{s.Address(150).String()}, condition: allocated, reason: clusterv1.ReasonAddressNotRequestable, says: []string{pool}},
		{name: "web-address", class: class, addresses: []string{s.webAt.Addr().String()}, condition: allocated, reason: clusterv1.ReasonAddressNotRequestable},
		{name: "no-pools", class: "requests", addresses: []string{"8.8.8.8"}, condition: allocated, reason: clusterv1.ReasonAddressNotInPool, says: []string{"8.8.8.8"}},
		{name: "the-hubs", class: "requests", addresses: []string{s.Address(1).String()}, condition: allocated, reason: clusterv1.ReasonAddressNotInPool},
		{name: "anything", class: "requests", addresses: []string{"0.0.0.0"}, condition: allocated, reason: clusterv1.ReasonAddressNotInPool},
		{name: "multicast", class: "requests", addresses: []string{"224.0.0.1"}, condition: allocated, reason: clusterv1.ReasonAddressNotInPool},
		{name: "other-family", class: "requests", addresses: []string{"2001:db8::1"}, condition: allocated, reason: clusterv1.ReasonAddressNotInPool},
		{name: "other-class", class: class, addresses: []string{s.Address(201).String()}, condition: allocated, reason: clusterv1.ReasonAddressNotInPool},
		{name: "gold-pool", class: "requests", pools: []string{"private"}, condition: allocated, reason: clusterv1.ReasonPoolNotAllowed, says: []string{"private"}},
		{name: "gold-address", class: "requests", pools: []string{"private"}, addresses: []string{s.Address(210).String()}, condition: allocated, reason: clusterv1.ReasonPoolNotAllowed},
		{name: "no-pool", class: "requests", pools: []string{"nowhere"}, condition: allocated, reason: clusterv1.ReasonPoolNotFound, says: []string{"nowhere"}},
		{name: "no-ipv6", class: "requests", families: []clusterv1.IPFamily{clusterv1.IPv6}, condition: allocated, reason: clusterv1.ReasonFamilyNotInPool},
		{name: "closed-class", class: "closed", condition: accepted, reason: clusterv1.ReasonClassNotAllowed, says: []string{`"closed"`, "ask the hub administrator"}},
		{name: "unknown-class", class: "unknown", condition: accepted, reason: clusterv1.ReasonClassNotAllowed, says: []string{`"unknown"`}}, // Must not reveal whether the class exists.
	}
	var created []*clusterv1.LoadBalancer
	for _, c := range cases {
		l := loadBalancer("mallory", c.name, s.alpha)
		l.Spec.ClassName, l.Spec.AddressPools, l.Spec.Addresses, l.Spec.IPFamilies = c.class, c.pools, c.addresses, c.families
		kubetest.Must(t, s.mallory.Create(t.Context(), l))
		created = append(created, l)
	}
	for i, c := range cases {
		s.waitForRejection(created[i], c.condition, c.reason, c.says...)
		if held, err := s.allocatedAddresses(t.Context(), "mallory", c.name); err != nil || len(held) > 0 {
			t.Errorf("%s: got addresses %q (error: %v), want none", c.name, held, err)
		}
	}
	// The API server rejects malformed and non-canonical addresses.
	for _, a := range []string{"::ffff:" + s.Address(201).String(), s.Address(201).String() + "/32", "fe80::1%lo", "localhost", " " + s.Address(201).String(), "127.1"} {
		l := loadBalancer("mallory", "odd", s.alpha)
		l.Spec.ClassName, l.Spec.Addresses = "requests", []string{a}
		if err := s.mallory.Create(t.Context(), l); !apierrors.IsInvalid(err) || !strings.Contains(err.Error(), "spec.addresses") || !strings.Contains(err.Error(), "such as 192.0.2.7") {
			t.Errorf("requesting %q: got %v, want a validation error", a, err)
		}
	}
	for _, l := range append(created, theirs) {
		s.deleteAndWait(l)
	}
}

// testHostileRBAC checks that an agent can access only its own tenant's objects in the hub.
func testHostileRBAC(t *testing.T, s *hostileFixture) {
	ctx, in := t.Context(), func(namespace, name string) metav1.ObjectMeta {
		return metav1.ObjectMeta{Namespace: namespace, Name: name}
	}
	tries := map[string]error{}
	for _, o := range []client.Object{
		loadBalancer("quiet", "trojan", s.alpha), kubetest.NodeTargets("quiet", s.alpha.Addr()),
		&v1alpha1.Address{ObjectMeta: in("", "192.0.2.1"), Spec: v1alpha1.AddressSpec{Address: "192.0.2.1", Pool: pool, Phase: v1alpha1.AddressAllocated}},
		&v1alpha1.AddressPool{ObjectMeta: in("", "mine"), Spec: v1alpha1.AddressPoolSpec{Ranges: []string{"192.0.2.0/24"}}},
		proxyClass("mine", "requestable"), tenant("mine", nil),
		&v1alpha1.Proxy{ObjectMeta: in("", "mine"), Spec: v1alpha1.ProxySpec{Pool: "edge"}},
		&v1alpha1.ProxyReport{ObjectMeta: in("mallory", "edge-1"), InstanceID: "b"},
		&coordinationv1.Lease{ObjectMeta: in(v1alpha1.SystemNamespace, "edge-1")},
		&corev1.Namespace{ObjectMeta: in("", "mine")}, &corev1.Secret{ObjectMeta: in("mallory", "mine")}, &corev1.Service{ObjectMeta: in("mallory", "mine")},
		&corev1.ServiceAccount{ObjectMeta: in("mallory", "mine")}, &corev1.ResourceQuota{ObjectMeta: in("mallory", "mine")},
		&rbacv1.RoleBinding{ObjectMeta: in("mallory", "mine"), RoleRef: rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: "cluster-admin"}},
	} {
		tries[fmt.Sprintf("creating %T in %q", o, o.GetNamespace())] = s.mallory.Create(ctx, o)
	}
	for _, o := range []client.Object{
		s.web, &v1alpha1.TargetGroup{ObjectMeta: in("quiet", "nodes-0")}, &v1alpha1.Address{ObjectMeta: in("", s.webAt.Addr().String())}, s.requestable,
		&v1alpha1.LoadBalancerClass{ObjectMeta: in("", class)}, &v1alpha1.Tenant{ObjectMeta: in("", "mallory")}, &v1alpha1.Tenant{ObjectMeta: in("", "quiet")},
		&v1alpha1.Proxy{ObjectMeta: in("", "edge-1")}, &coordinationv1.Lease{ObjectMeta: in(v1alpha1.SystemNamespace, "edge-1")},
		&coordinationv1.Lease{ObjectMeta: in(v1alpha1.SystemNamespace, "fairlead-manager")}, &coordinationv1.Lease{ObjectMeta: in("quiet", v1alpha1.AgentLease)},
		&corev1.Namespace{ObjectMeta: in("", "mallory")}, &corev1.ResourceQuota{ObjectMeta: in("mallory", "fairlead")},
		&rbacv1.RoleBinding{ObjectMeta: in("mallory", v1alpha1.AgentServiceAccount)}, &corev1.ServiceAccount{ObjectMeta: in("mallory", v1alpha1.AgentServiceAccount)},
	} {
		what := fmt.Sprintf("%T %s/%s", o, o.GetNamespace(), o.GetName())
		body := client.RawPatch(types.MergePatchType, []byte(`{"metadata":{"labels":{"tier":"gold"},"finalizers":["example.com/mine"]}}`))
		tries["patching "+what] = s.mallory.Patch(ctx, o.DeepCopyObject().(client.Object), body)
		tries["deleting "+what] = s.mallory.Delete(ctx, o.DeepCopyObject().(client.Object))
	}
	for _, o := range []client.Object{s.own, &v1alpha1.TargetGroup{ObjectMeta: in("mallory", "nodes-0")}, &v1alpha1.Tenant{ObjectMeta: in("", "mallory")}} {
		body := client.RawPatch(types.MergePatchType, []byte(`{"status":{"conditions":[],"addresses":[{"type":"IP","value":"192.0.2.1"}],"targetSummary":"1/1"}}`))
		tries[fmt.Sprintf("patching the status of the tenant's %T", o)] = s.mallory.Status().Patch(ctx, o.DeepCopyObject().(client.Object), body)
	}
	for _, list := range []client.ObjectList{&clusterv1.LoadBalancerList{}, &v1alpha1.TargetGroupList{}, &v1alpha1.AddressList{}, &v1alpha1.AddressPoolList{}, &v1alpha1.TenantList{}, &v1alpha1.ProxyList{}, &v1alpha1.ProxyReportList{}, &corev1.SecretList{}, &coordinationv1.LeaseList{}} {
		tries[fmt.Sprintf("listing %T in all namespaces", list)] = s.mallory.List(ctx, list)
		tries[fmt.Sprintf("listing %T in another tenant's namespace", list)] = s.mallory.List(ctx, list, client.InNamespace("quiet"))
	}
	for what, err := range tries {
		if !apierrors.IsForbidden(err) {
			t.Errorf("%s: got %v, want Forbidden", what, err)
		}
	}
	t.Logf("checked %d forbidden operations", len(tries))
	// The API server must ignore the status in create and update requests.
	l := loadBalancer("mallory", "boaster", s.alpha)
	l.Status.Addresses = []clusterv1.LoadBalancerAddress{{Type: clusterv1.AddressTypeIP, Value: "192.0.2.1"}}
	kubetest.Must(t, s.mallory.Create(ctx, l))
	s.waitForServing(l)
	l.Status.Addresses[0].Value = "192.0.2.1"
	if err := s.mallory.Update(ctx, l); client.IgnoreNotFound(err) != nil && !apierrors.IsConflict(err) {
		t.Fatal(err)
	}
	if s.waitForServing(l); l.Status.Addresses[0].Value == "192.0.2.1" {
		t.Error("the tenant was able to set status.addresses")
	}
	s.deleteAndWait(l)
}

// testHostileMetadata checks that a tenant cannot use owner references, finalizers or labels to
// affect other tenants' objects or block an address release.
func testHostileMetadata(t *testing.T, s *hostileFixture) {
	ctx := t.Context()
	yes := true
	kubetest.Must(t, s.API.Get(ctx, client.ObjectKeyFromObject(s.web), s.web))
	before := s.web.DeepCopy()
	owned := loadBalancer("mallory", "owned", s.alpha)
	owned.OwnerReferences = []metav1.OwnerReference{
		{APIVersion: clusterv1.GroupVersion.String(), Kind: "LoadBalancer", Name: s.web.Name, UID: s.web.UID, BlockOwnerDeletion: &yes},
		{APIVersion: v1alpha1.GroupVersion.String(), Kind: "AddressPool", Name: s.requestable.Name, UID: s.requestable.UID, BlockOwnerDeletion: &yes},
	}
	stuck, bare, marked := loadBalancer("mallory", "stuck", s.alpha), loadBalancer("mallory", "bare", s.alpha), loadBalancer("mallory", "marked", s.alpha)
	stuck.Finalizers = append(stuck.Finalizers, "example.com/never")
	bare.Finalizers = nil
	marked.Labels = map[string]string{v1alpha1.LabelTenant: "quiet", v1alpha1.LabelLoadBalancerName: "web", "app.kubernetes.io/managed-by": "fairlead-manager"}
	marked.Annotations = map[string]string{v1alpha1.AnnotationOrigin: "Service/default/web", v1alpha1.AnnotationRetainUntil: "9999-12-31T23:59:59Z", clusterv1.DisabledAnnotation: ""}
	for _, l := range []*clusterv1.LoadBalancer{owned, stuck, bare, marked} {
		kubetest.Must(t, s.mallory.Create(ctx, l))
		s.waitForServing(l)
	}
	at := map[string]netip.Addr{}
	for _, l := range []*clusterv1.LoadBalancer{owned, stuck, bare, marked} {
		at[l.Name] = netip.MustParseAddr(l.Status.Addresses[0].Value)
		if l == bare { // Without Fairlead's finalizer, the object disappears at once and its address is retained.
			poll.Every(s.t, 50*time.Millisecond, waitTimeout, "the deletion to succeed before the manager restores the finalizer", func(ctx context.Context) error {
				if err := s.mallory.Patch(ctx, l, client.RawPatch(types.MergePatchType, []byte(`{"metadata":{"finalizers":null}}`))); err != nil {
					return err
				}
				return s.mallory.Delete(ctx, l, client.Preconditions{ResourceVersion: &l.ResourceVersion})
			})
		} else if err := s.mallory.Delete(ctx, l); err != nil {
			t.Fatal(err)
		}
		poll.Eventually(s.t, waitTimeout, "the address of "+l.Name+" to be released or retained", func(ctx context.Context) error {
			a := &v1alpha1.Address{ObjectMeta: metav1.ObjectMeta{Name: at[l.Name].String()}}
			err := s.API.Get(ctx, client.ObjectKeyFromObject(a), a)
			if err == nil && (l != bare || a.Annotations[v1alpha1.AnnotationRetainUntil] == "") {
				return fmt.Errorf("the Address has phase %s and holders %v", a.Spec.Phase, a.Spec.Holders)
			}
			return client.IgnoreNotFound(err)
		})
		if l == bare { // Proxies keep serving a retained address, because the LoadBalancer may be missing by accident.
			poll.Eventually(s.t, waitTimeout, "the retained address to respond", func(ctx context.Context) error {
				response, err := readGreeting(ctx, netip.AddrPortFrom(at[l.Name], 8080))
				if err == nil && response != "alpha" {
					err = fmt.Errorf("got response %q, want alpha", response)
				}
				return err
			})
			continue
		}
		s.waitForNoResponse(netip.AddrPortFrom(at[l.Name], 8080))
	}
	again := loadBalancer("mallory", "bare", s.alpha)
	s.Create(s.t, again)
	if is := s.waitForServing(again); is.Addr() != at["bare"] {
		t.Errorf("the recreated LoadBalancer has address %s, want %s", is, at["bare"])
	}
	s.deleteAndWait(again)
	s.waitForNoResponse(netip.AddrPortFrom(at["bare"], 8080))
	poll.Eventually(s.t, waitTimeout, "the LoadBalancer with a tenant finalizer to report Deleting", func(ctx context.Context) error {
		if err := s.API.Get(ctx, client.ObjectKeyFromObject(stuck), stuck); err != nil {
			return err
		}
		c := meta.FindStatusCondition(stuck.Status.Conditions, clusterv1.ConditionReady)
		if c == nil || c.Status != metav1.ConditionFalse || c.Reason != clusterv1.ReasonDeleting || len(stuck.Status.Addresses) > 0 {
			return fmt.Errorf("unexpected status %+v", stuck.Status)
		}
		return nil
	})
	if err := s.API.Get(ctx, client.ObjectKeyFromObject(stuck), stuck); err != nil || !slices.Equal(stuck.Finalizers, []string{"example.com/never"}) {
		t.Errorf("got finalizers %q (error: %v), want only the tenant's", stuck.Finalizers, err)
	}
	kubetest.Must(t, s.mallory.Patch(ctx, stuck, client.RawPatch(types.MergePatchType, []byte(`{"metadata":{"finalizers":null}}`))))
	if err := s.API.Get(ctx, client.ObjectKeyFromObject(s.web), s.web); err != nil || s.web.UID != before.UID || s.web.DeletionTimestamp != nil || s.web.Generation != before.Generation {
		t.Errorf("another tenant's LoadBalancer was modified: %+v, %v", s.web.ObjectMeta, err)
	}
	for _, o := range []client.Object{s.requestable, &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: class}}} {
		if err := s.API.Get(ctx, client.ObjectKeyFromObject(o), o); err != nil || o.GetDeletionTimestamp() != nil {
			t.Errorf("%T %s: %v", o, o.GetName(), err)
		}
	}
}

// testHostileStrings checks that long strings with Unicode and control characters break neither
// valid targets nor status updates.
func testHostileStrings(t *testing.T, s *hostileFixture) {
	ctx := t.Context()
	const odd = "\u202e\x1b[31mузел\n☃\u0000\u200b"
	words := func(n int) string { return string([]rune(strings.Repeat(odd, n))[:n]) }
	lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Namespace: "mallory", Name: v1alpha1.AgentLease, Annotations: map[string]string{
		v1alpha1.AnnotationClusterUID: words(1000), v1alpha1.AnnotationVersion: words(1000), v1alpha1.AnnotationRejectedCluster: words(1000) + " now", v1alpha1.AnnotationEpoch: "-9223372036854775809",
	}}}
	kubetest.Must(t, s.mallory.Create(ctx, lease))
	mine := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "mallory"}}
	connected := func(wantText string) {
		t.Helper()
		poll.Eventually(s.t, waitTimeout, "the Tenant's status to be written", func(ctx context.Context) error {
			if err := s.API.Get(ctx, client.ObjectKeyFromObject(mine), mine); err != nil {
				return err
			}
			c := meta.FindStatusCondition(mine.Status.Conditions, v1alpha1.ConditionAgentConnected)
			if c == nil || c.Reason == v1alpha1.ReasonWaitingForAgent && wantText != c.Reason || !strings.Contains(c.Reason+" "+c.Message, wantText) {
				return fmt.Errorf("%+v", c)
			}
			if strings.ContainsAny(c.Message, "\x1b\n\u202e") {
				t.Errorf("the condition contains control characters from the agent: %q", c.Message)
			}
			return nil
		})
	}
	annotate := func(key, value string) {
		t.Helper()
		lease.Annotations[key] = value
		now := metav1.NowMicro()
		lease.Spec.RenewTime = &now
		kubetest.Must(t, s.mallory.Update(ctx, lease))
	}
	connected(v1alpha1.ReasonWaitingForAgent)
	annotate(v1alpha1.AnnotationClusterUID, "11111111-2222-3333-4444-555555555555")
	annotate(v1alpha1.AnnotationEpoch, "9223372036854775807")
	connected(v1alpha1.ReasonAgentConnected)
	if mine.Status.AgentVersion != "" || mine.Status.AgentEpoch > mine.Status.HubEpoch {
		t.Errorf("the manager accepted the invalid agent version %q or epoch %d", mine.Status.AgentVersion, mine.Status.AgentEpoch)
	}

	l := loadBalancer("mallory", strings.Repeat("a.b-", 15)+"abc", s.alpha) // 63 characters.
	g := kubetest.NodeTargets("mallory", s.alpha.Addr())
	g.Name = strings.Repeat("long-name.", 25) + "abc" // 253 characters.
	g.Labels = map[string]string{v1alpha1.LabelTargets: "odd"}
	l.Spec.Selector = &metav1.LabelSelector{MatchLabels: g.Labels}
	l.Spec.Ports[0].Name = words(63)
	g.Spec.Targets[0].Name, g.Spec.Targets[0].UID, g.Spec.Targets[0].Zone = words(253), words(64), words(63)
	g.Spec.Targets = append(g.Spec.Targets, v1alpha1.Target{Name: words(252), UID: words(63), Addresses: []string{words(253), "10.0.0.1"}})
	g.Annotations = map[string]string{"example.com/odd": strings.Repeat(odd, 10000)}
	for _, o := range []client.Object{g, l} {
		kubetest.Must(t, s.mallory.Create(ctx, o))
	}
	s.waitForServing(l)
	poll.Eventually(s.t, waitTimeout, "the TargetGroup's status to be written", func(ctx context.Context) error {
		if err := s.API.Get(ctx, client.ObjectKeyFromObject(g), g); err != nil {
			return err
		}
		if c := meta.FindStatusCondition(g.Status.Conditions, v1alpha1.ConditionAccepted); c == nil || c.Status != metav1.ConditionFalse || !strings.Contains(c.Message, "spec.targets[1].addresses") {
			return fmt.Errorf("%+v", g.Status)
		}
		return nil
	})
	s.deleteAndWait(l)
}

// testHostileSizes checks that objects at the schema's size limits are reconciled normally.
func testHostileSizes(t *testing.T, s *hostileFixture) {
	ctx := t.Context()
	l := loadBalancer("mallory", "wordy", s.alpha)
	l.Spec.Selector = &metav1.LabelSelector{}
	for i := range 64 {
		e := metav1.LabelSelectorRequirement{Key: fmt.Sprintf("example.com/%063d", i), Operator: metav1.LabelSelectorOpIn}
		for v := range 64 {
			e.Values = append(e.Values, fmt.Sprintf("%063d", v))
		}
		l.Spec.Selector.MatchExpressions = append(l.Spec.Selector.MatchExpressions, e)
	}
	many := loadBalancer("mallory", "many", s.alpha)
	many.Spec.Ports = nil
	for i := range 100 {
		many.Spec.Ports = append(many.Spec.Ports, clusterv1.Port{Name: fmt.Sprintf("p%d", i), Protocol: clusterv1.ProtocolTCP, Port: int32(20000 + i), TargetPort: int32(s.alpha.Port())})
	}
	for i := range 256 {
		many.Spec.SourceRanges = append(many.Spec.SourceRanges, fmt.Sprintf("127.0.%d.0/24", i))
	}
	many.Spec.SourceRanges[255] = "127.0.0.0/8"
	mixed := loadBalancer("mallory", "mixed", s.alpha)
	mixed.Spec.SourceRanges = []string{"::ffff:0.0.0.0/95"}
	for _, o := range []*clusterv1.LoadBalancer{l, many} {
		kubetest.Must(t, s.mallory.Create(ctx, o))
	}
	if err := s.mallory.Create(ctx, mixed); !apierrors.IsInvalid(err) || !strings.Contains(err.Error(), "spec.sourceRanges") {
		t.Errorf("IPv4-mapped source range: got %v, want a validation error", err)
	}
	s.waitForRejection(l, clusterv1.ConditionDegraded, clusterv1.ReasonNoTargets)
	s.waitForServing(many)
	poll.Eventually(s.t, waitTimeout, "all ports to respond", func(ctx context.Context) error {
		at, err := netip.ParseAddr(many.Status.Addresses[0].Value)
		if err != nil {
			return err
		}
		for _, p := range many.Spec.Ports {
			if response, err := readGreeting(ctx, netip.AddrPortFrom(at, uint16(p.Port))); response != "alpha" {
				return errors.Join(fmt.Errorf("port %d: got response %q, want alpha", p.Port, response), err)
			}
		}
		return nil
	})
	s.deleteAndWait(l)
	s.deleteAndWait(many)
}
