package manager_test

import (
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	corev1 "k8s.io/api/core/v1"
	eventsv1 "k8s.io/api/events/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testAllocation checks that a LoadBalancer becomes Programmed only after every running proxy
// serves it. After the LoadBalancer is deleted, its address is freed only when no proxy serves it.
func testAllocation(h *hub) {
	h.startManager(app.LeaderElection{})
	h.setup("192.0.2.0-192.0.2.3")
	one, two := h.startFakeProxy("1"), h.startFakeProxy("2")
	one.catchUp()
	two.catchUp()

	l := h.createLoadBalancer("web", 80)
	h.waitFor(l, "Accepted=True", "AddressAllocated=True", "Programmed=False/WaitingForProxies", "Ready=False/WaitingForProxies")
	one.catchUp()
	h.waitFor(l, "Programmed=False/WaitingForProxies")
	two.catchUp()
	h.waitFor(l, "Programmed=True", "Ready=True", "Degraded=False")
	if l.Status.TargetKind != "TargetGroup.fairlead.dev" || len(l.Status.Targets) != 1 || l.Status.Targets[0].Name != "nodes-0" || len(l.Status.Ports) != 1 {
		h.t.Errorf("status %+v", l.Status)
	}

	second := h.createLoadBalancer("api", 80)
	one.catchUp()
	two.catchUp()
	h.waitFor(second, "AddressAllocated=True")
	one.catchUp()
	two.catchUp()
	h.waitFor(second, "Programmed=True", "Ready=True")
	if a, b := addressOf(l), addressOf(second); a == b {
		h.t.Errorf("both LoadBalancers have address %s", a)
	}

	// The Address must stay in phase Releasing until both proxies report that they no longer serve
	// it.
	address := h.address(l)
	h.Delete(h.t, l)
	h.WaitDeleted(h.t, l)
	kubetest.Wait(h.t, h.API, address, "Releasing", checkReleasing)
	one.catchUp()
	kubetest.Wait(h.t, h.API, address, "Releasing", checkReleasing)
	two.catchUp()
	h.WaitDeleted(h.t, address)

	// A LoadBalancer that is recreated while its address is being released gets the same address.
	address = h.address(second)
	h.Delete(h.t, second)
	h.WaitDeleted(h.t, second)
	second = h.createLoadBalancer("api", 80)
	h.waitFor(second, "AddressAllocated=True")
	if addressOf(second) != address.Name {
		h.t.Errorf("recreated LoadBalancer has address %s, want %s", addressOf(second), address.Name)
	}

	// After a port is added, the Address object lists it and the LoadBalancer becomes Programmed
	// again.
	h.update(second, func(client.Object) {
		second.Spec.Ports = append(second.Spec.Ports, clusterv1.Port{Port: 443, Protocol: clusterv1.ProtocolTCP})
	})
	kubetest.Wait(h.t, h.API, address, "two ports", func(a *v1alpha1.Address) error {
		if got := fmt.Sprint(a.Spec.Holders[0].Ports); got != "[TCP/80 TCP/443]" {
			return fmt.Errorf("ports %s", got)
		}
		return nil
	})
	one.catchUp()
	two.catchUp()
	h.waitFor(second, "Programmed=True")
}

// testProxyMembership checks that a LoadBalancer becomes Programmed without waiting for proxies
// that are starting or dead, and stays Programmed when proxies are lost.
func testProxyMembership(h *hub) {
	h.startManager(app.LeaderElection{})
	h.setup("192.0.2.8/30")
	l := h.createLoadBalancer("web", 80)
	h.waitFor(l, "AddressAllocated=True", "Programmed=False/NoProxies", "Ready=False/NoProxies")
	one := h.startFakeProxy("1")
	h.startFakeProxy("2") // registers but never applies a configuration
	one.catchUp()
	h.waitFor(l, "Programmed=True", "Ready=True")

	three := h.startFakeProxy("3")
	three.catchUp()
	three.expireLease()
	second := h.createLoadBalancer("api", 80)
	h.waitFor(second, "AddressAllocated=True")
	one.catchUp()
	h.waitFor(second, "Programmed=True")

	one.expireLease()
	third := h.createLoadBalancer("db", 80)
	h.waitFor(third, "Programmed=False/WaitingForProxies") // proxy 2 is still starting
	h.waitFor(l, "Programmed=True", "Ready=True")
}

// testRejectedPort makes a proxy reject one port. The other ports must be unaffected, and the error
// must clear when the proxy stops rejecting the port.
func testRejectedPort(h *hub) {
	h.startManager(app.LeaderElection{})
	h.setup("192.0.2.16/30")
	p := h.startFakeProxy("1")
	p.rejected[h.name] = []v1alpha1.FrontendProblem{{LoadBalancer: "web", Port: 80, Protocol: clusterv1.ProtocolTCP, Problem: v1alpha1.Problem{
		Reason: clusterv1.ReasonPortNotPermitted, Message: "the proxy may not bind port 80: use one above 1023",
	}}}
	p.catchUp()
	l := h.createLoadBalancer("web", 80)
	h.waitFor(l, "AddressAllocated=True")
	p.catchUp()
	h.waitFor(l, "Programmed=False/NotServed", "Ready=False/NotServed")
	if s := l.Status.Ports[0]; s.Error != clusterv1.ReasonPortNotPermitted || s.Message == "" {
		h.t.Errorf("port %+v", s)
	}
	h.update(l, func(client.Object) {
		l.Spec.Ports = append(l.Spec.Ports, clusterv1.Port{Port: 8080, Protocol: clusterv1.ProtocolTCP})
	})
	poll.Eventually(h.t, waitTimeout, "the Address to list the second port", func(ctx ctx) error {
		a := h.address(l)
		if err := h.API.Get(ctx, client.ObjectKeyFromObject(a), a); err != nil {
			return err
		}
		if len(a.Spec.Holders[0].Ports) != 2 {
			return fmt.Errorf("ports %v", a.Spec.Holders[0].Ports)
		}
		return nil
	})
	p.catchUp()
	h.waitFor(l, "Programmed=True", "Ready=True", "Degraded=True/PartiallyServed")

	delete(p.rejected, h.name)
	p.catchUp()
	h.waitFor(l, "Programmed=True", "Degraded=False")
	if s := l.Status.Ports[0]; s.Error != "" {
		h.t.Errorf("port %+v", s)
	}
	shop := h.newLoadBalancer("shop")
	shop.Spec.Ports = []clusterv1.Port{{Port: 443, Protocol: clusterv1.ProtocolTCP, Mode: clusterv1.ModeTLS}}
	h.Create(h.t, shop)
	h.waitFor(shop, "Accepted=False/NotSupported", "AddressAllocated=False/Pending", "Ready=False/NotSupported")
}

// testClassDefaulting checks that the manager adds the default class, a finalizer and the address
// to a minimal LoadBalancer.
func testClassDefaulting(h *hub) {
	h.startManager(app.LeaderElection{})
	h.Create(h.t, &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: h.name, Labels: map[string]string{"pool": h.name}}})
	l := h.newLoadBalancer("web", 80)
	l.Annotations, l.Finalizers, l.Spec.ClassName = nil, nil, ""
	h.Create(h.t, l)
	h.waitFor(l, "Accepted=False/NoClass", "Ready=False/NoClass")

	pool := h.newPool("192.0.2.24/30")
	pool.Spec.Requestable = false
	class := h.newClass()
	class.Annotations = map[string]string{v1alpha1.AnnotationDefaultClass: "true"}
	h.Create(h.t, pool, class)
	h.waitFor(l, "Accepted=True", "AddressAllocated=False/NamespaceNotAdmitted", "Ready=False/NamespaceNotAdmitted")
	opened := &v1alpha1.AllowedConsumers{NamespaceSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"pool": h.name}}}
	h.update(pool, func(client.Object) { pool.Spec.AllowedConsumers = opened })
	h.waitFor(l, "AddressAllocated=True")
	if l.Spec.ClassName != class.Name || len(l.Finalizers) != 1 || len(l.Spec.Addresses) != 1 || l.Spec.Addresses[0] != addressOf(l) {
		h.t.Errorf("class %q, finalizers %v, addresses %v", l.Spec.ClassName, l.Finalizers, l.Spec.Addresses)
	}
	p := h.startFakeProxy("1")
	p.catchUp()
	h.waitFor(l, "Programmed=True", "Ready=True")
	h.deleteInUse(class) // other scenarios must not see a default class

	unknown := h.newLoadBalancer("other", 80)
	unknown.Spec.ClassName = "nonesuch"
	h.Create(h.t, unknown)
	h.waitFor(unknown, "Accepted=False/ClassNotFound", "Ready=False/ClassNotFound")
}

// testSuspendedTenant checks that a suspended Tenant's LoadBalancer stops serving but keeps its
// address.
func testSuspendedTenant(h *hub) {
	h.startManager(app.LeaderElection{})
	h.setup("192.0.2.32/30")
	p := h.startFakeProxy("1")
	p.catchUp()
	l := h.createLoadBalancer("web", 80)
	h.waitFor(l, "AddressAllocated=True")
	p.catchUp()
	h.waitFor(l, "Programmed=True")
	h.update(&v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: h.name}}, func(o client.Object) { o.(*v1alpha1.Tenant).Spec.Suspend = true })
	h.waitFor(l, "Accepted=False/Suspended", "AddressAllocated=True", "Programmed=False", "Ready=False/Suspended")
	h.update(&v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: h.name}}, func(o client.Object) { o.(*v1alpha1.Tenant).Spec.Suspend = false })
	p.run() // The manager may require the version of its own update to the Tenant's status.
	h.waitFor(l, "Programmed=True", "Ready=True")
}

// testLocalAgentRevoked checks that the hub's own agent cannot recreate the LoadBalancers of its deleted Tenant.
func testLocalAgentRevoked(h *hub) {
	h.startManager(app.LeaderElection{})
	h.setup("198.18.77.0/30")
	binding := &rbacv1.RoleBinding{
		ObjectMeta: metav1.ObjectMeta{Namespace: h.name, Name: "fairlead-local-agent", Labels: map[string]string{v1alpha1.LabelTenant: h.name}},
		RoleRef:    rbacv1.RoleRef{Kind: "ClusterRole", Name: "fairlead-agent"},
	}
	// The finalizer keeps the manager from deleting the whole namespace.
	l := h.newLoadBalancer("web", 80)
	l.Spec.ClassName = "missing"
	l.Finalizers = []string{"example.com/hold"}
	h.Create(h.t, binding, l)
	h.waitFor(l, "Ready=False")

	tenant := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: h.name}}
	h.update(tenant, func(o client.Object) { o.(*v1alpha1.Tenant).Spec.Suspend = true })
	h.Delete(h.t, tenant)
	h.WaitDeleted(h.t, binding)

	h.update(l, func(o client.Object) { o.SetFinalizers(nil) })
	h.WaitDeleted(h.t, tenant)
}

// testEventSeries checks that repeated events on a user-created LoadBalancer are combined into a
// series.
func testEventSeries(h *hub) {
	h.startManager(app.LeaderElection{})
	h.setup("192.0.2.144/30")
	h.startFakeProxy("1").run()
	l := h.newLoadBalancer("web", 80)
	l.Annotations = nil
	h.Create(h.t, l)
	tenant := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: h.name}}
	for _, suspend := range []bool{false, true, false} {
		h.update(tenant, func(o client.Object) { o.(*v1alpha1.Tenant).Spec.Suspend = suspend })
		want := "Ready=True"
		if suspend {
			want = "Ready=False/Suspended"
		}
		h.waitFor(l, want)
	}
	poll.Eventually(h.t, waitTimeout, "an event series with count 2", func(ctx ctx) error {
		list := &eventsv1.EventList{}
		if err := h.API.List(ctx, list, client.InNamespace(h.name)); err != nil {
			return err
		}
		var got []string
		for _, e := range list.Items {
			n := int32(1)
			if e.Series != nil {
				n = e.Series.Count
			}
			got = append(got, fmt.Sprintf("%s about %s × %d", e.Reason, e.Regarding.Name, n))
		}
		if !slices.Contains(got, "Ready about web × 2") {
			return fmt.Errorf("events %q", got)
		}
		return nil
	})
}
