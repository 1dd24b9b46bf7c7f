//go:build long

package features

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// TestMigration moves Services from other load balancers to Fairlead, and edits them afterwards.
// Each subtest has its own pool and class.
func TestMigration(t *testing.T) {
	f, err := fleet.Start(t.Context(), fleet.Options{Binary: kubetest.Build(t, "cmd/fairlead"), Dir: t.TempDir(), Tenants: 1, Logf: t.Logf})
	t.Cleanup(func() { kubetest.Must(t, f.Stop()) })
	kubetest.Must(t, err)
	tenant := f.Tenants[0]
	kubetest.Must(t, f.ApplyExample(t.Context(), tenant.Cluster, "web.yaml"))
	for i, c := range []struct {
		name string
		run  func(migration)
	}{
		{"guide", migration.followGuide},
		{"unprepared", migration.startUnprepared},
		{"taken", migration.loseTakenAddress},
		{"edits", migration.editService},
		{"annotations", migration.useForeignAnnotations},
		{"consent", migration.shareAcrossNamespaces},
	} {
		t.Run(c.name, func(t *testing.T) { c.run(migration{t, f, tenant, c.name, byte(i)}) })
	}
}

type migration struct {
	t      *testing.T
	fleet  *fleet.Fleet
	tenant *fleet.Tenant
	name   string // of the pool and the class
	subnet byte
}

// followGuide performs the steps of the migration guide.
func (m migration) followGuide() {
	m.must(m.tenant.Agent.Stop(m.t.Context()))
	pending := m.create("pending", 8080, "")
	old := map[*v1.Service]string{
		m.create("zero", 8080, m.ip(0)):                                           m.ip(0),
		m.create("pool", 8080, m.ip(1), "metallb.io/address-pool", m.name):        m.ip(1),
		m.create("pinned", 8080, m.ip(2), "metallb.io/loadBalancerIPs", m.ip(2)):  m.ip(2),
		m.create("vip", 8080, m.ip(3), "kube-vip.io/loadbalancerIPs", m.ip(3)):    m.ip(3),
		m.create("shared-a", 8080, m.ip(4), "metallb.io/allow-shared-ip", "both"): m.ip(4),
		m.create("shared-b", 8081, m.ip(4), "metallb.io/allow-shared-ip", "both"): m.ip(4),
	}
	pool := m.createPool(m.name, v1alpha1.AddressPoolSpec{Ranges: []string{m.ip(0) + "/24"}, Restoring: true})
	m.must(m.tenant.Agent.Start())
	for s, ip := range old {
		m.expect(s, "Programmed", ip)
	}
	m.must(m.fleet.Hub.API.Patch(m.t.Context(), pool, client.RawPatch(types.MergePatchType, []byte(`{"spec": {"restoring": false}}`))))
	m.expect(pending, "Programmed", m.ip(5))
	for s, ip := range old {
		m.expect(s, "Programmed", ip)
		m.expectTraffic(s, ip)
	}
}

// startUnprepared starts the agent first. The pool is neither restoring nor requestable.
func (m migration) startUnprepared() {
	m.must(m.tenant.Agent.Stop(m.t.Context()))
	pending := m.create("a-pending", 8080, "")
	var old []*v1.Service
	for i := range 3 {
		old = append(old, m.create(fmt.Sprint("old-", i), 8080, m.ip(3-i)))
	}
	// This Service cannot get its address until its pool annotation is fixed.
	late := m.create("late", 8080, m.ip(4), "fairlead.dev/address-pool", "typo")
	m.must(m.tenant.Agent.Start())
	m.expect(pending, "ClassNotFound", "")
	m.createPool(m.name, m.addresses(1, 9))
	m.expect(pending, "Programmed", m.ip(5))
	for i, s := range old {
		m.expect(s, "Programmed", m.ip(3-i))
	}
	m.expect(late, "AddressNotInPool", m.ip(4))
	m.annotate(late, "fairlead.dev/address-pool", m.name)
	m.expect(late, "Programmed", m.ip(4))
}

func (m migration) loseTakenAddress() {
	pool := m.createPool(m.name, m.addresses(1, 1))
	m.expect(m.create("holder", 8080, ""), "Programmed", m.ip(1))
	m.must(m.tenant.Agent.Stop(m.t.Context()))
	s := m.create("old", 8080, m.ip(1))
	m.must(m.tenant.Agent.Start())
	m.expect(s, "PoolExhausted", "")
	patch := client.MergeFrom(pool.DeepCopy())
	pool.Spec = m.addresses(1, 2)
	m.must(m.fleet.Hub.API.Patch(m.t.Context(), pool, patch))
	m.expect(s, "Programmed", m.ip(2))
	m.eventually("a warning with both addresses", func(ctx context.Context) error {
		events := &v1.EventList{}
		if err := m.tenant.API.List(ctx, events, client.MatchingFields{"involvedObject.name": s.Name, "type": v1.EventTypeWarning}); err != nil {
			return err
		}
		for _, e := range events.Items {
			if strings.Contains(e.Message, m.ip(1)+" to "+m.ip(2)) {
				return nil
			}
		}
		return fmt.Errorf("got events %v", events.Items)
	})
}

func (m migration) editService() {
	m.createPool(m.name, m.addresses(1, 9))
	m.createPool("second", m.addresses(10, 19))
	m.createPool("third", m.addresses(20, 29))
	m.createClass("alias", "second", m.name)
	m.createClass("empty", "missing")
	s := m.create("web", 8080, "")
	m.expect(s, "Programmed", m.ip(1))
	for _, step := range []struct {
		annotation, value, reason string
		host                      int
	}{
		{"class", "typo", "ClassNotFound", 1},
		{"class", "empty", "PoolNotFound", 1},
		{"class", "alias", "Programmed", 1},
		{"addresses", m.ip(5), "AddressNotRequestable", 1},
		{"addresses", "", "Programmed", 1},
		{"class", "second", "Programmed", 10},
		{"address-pool", "typo", "PoolNotFound", 10},
		{"address-pool", "third", "Programmed", 20},
	} {
		m.annotate(s, "fairlead.dev/"+step.annotation, step.value)
		m.expect(s, step.reason, m.ip(step.host))
		m.expectTraffic(s, m.ip(step.host))
	}
}

func (m migration) useForeignAnnotations() {
	m.createPool(m.name, m.addresses(1, 9))
	m.createPool("private", m.addresses(10, 19))
	for i, key := range []string{"metallb.io/address-pool", "metallb.universe.tf/address-pool"} {
		m.expect(m.create(fmt.Sprint("private-", i), 8080, "", key, "private"), "Programmed", m.ip(10+i))
	}
	var shared []*v1.Service
	for i, key := range []string{"fairlead.dev/sharing-key", "metallb.io/allow-shared-ip", "metallb.universe.tf/allow-shared-ip", "lbipam.cilium.io/sharing-key"} {
		shared = append(shared, m.create(fmt.Sprint("shared-", i), int32(8080+i), "", key, "dns"))
	}
	for _, s := range shared {
		m.expect(s, "Programmed", m.ip(1))
	}
}

func (m migration) shareAcrossNamespaces() {
	spec := m.addresses(1, 9)
	spec.Requestable = true
	m.createPool(m.name, spec)
	holder := m.create("holder", 8081, "")
	m.expect(holder, "Programmed", m.ip(1))
	guest := fleet.WebService("guest", m.name)
	guest.Namespace, guest.Spec.LoadBalancerIP = metav1.NamespacePublic, m.ip(1)
	m.must(m.tenant.API.Create(m.t.Context(), guest))
	m.expect(guest, "AddressInUse", "")
	m.annotate(holder, "fairlead.dev/sharing-namespaces", guest.Namespace)
	m.expect(guest, "", m.ip(1))
}

func (m migration) must(err error) {
	m.t.Helper()
	kubetest.Must(m.t, err)
}

func (m migration) eventually(what string, check func(context.Context) error) {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), 45*time.Second)
	defer cancel()
	m.must(poll.Until(ctx, 20*time.Millisecond, what, check))
}

func (m migration) ip(host int) string {
	b := m.fleet.Network.LargeRange().Addr().As4()
	return netip.AddrFrom4([4]byte{b[0], b[1], b[2] + m.subnet, byte(host)}).String()
}

func (m migration) addresses(first, last int) v1alpha1.AddressPoolSpec {
	return v1alpha1.AddressPoolSpec{Ranges: []string{m.ip(first) + "-" + m.ip(last)}}
}

// createPool creates a pool and a class of the same name.
func (m migration) createPool(name string, spec v1alpha1.AddressPoolSpec) *v1alpha1.AddressPool {
	pool := &v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: spec}
	m.must(m.fleet.Hub.API.Create(m.t.Context(), pool))
	m.createClass(name, name)
	return pool
}

func (m migration) createClass(name string, pools ...string) {
	m.must(m.fleet.Hub.API.Create(m.t.Context(), &v1alpha1.LoadBalancerClass{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec:       v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: fleet.ProxyPool}, AddressPools: pools},
	}))
}

// create creates a Service with the given annotation keys and values. published is the address that
// another load balancer left in its status, if any.
func (m migration) create(name string, port int32, published string, annotations ...string) *v1.Service {
	s := fleet.WebService(m.name+"-"+name, "")
	s.Spec.Ports[0].Port, s.Annotations = port, map[string]string{v1alpha1.AnnotationClass: m.name}
	for i := 0; i < len(annotations); i += 2 {
		s.Annotations[annotations[i]] = annotations[i+1]
	}
	m.must(m.tenant.API.Create(m.t.Context(), s))
	if published != "" {
		s.Status.LoadBalancer.Ingress = []v1.LoadBalancerIngress{{IP: published}}
		m.must(m.tenant.API.Status().Update(m.t.Context(), s))
	}
	return s
}

func (m migration) annotate(s *v1.Service, key, value string) {
	patch := fmt.Appendf(nil, `{"metadata": {"annotations": {%q: %q}}}`, key, value)
	m.must(m.tenant.API.Patch(m.t.Context(), s, client.RawPatch(types.MergePatchType, patch)))
}

// expect waits until s shows exactly the address ip and, unless reason is empty, that reason.
func (m migration) expect(s *v1.Service, reason, ip string) {
	m.t.Helper()
	m.eventually(fmt.Sprintf("Service %s to have reason %q and address %q", s.Name, reason, ip), func(ctx context.Context) error {
		got, shown := &v1.Service{}, ""
		if err := m.tenant.API.Get(ctx, client.ObjectKeyFromObject(s), got); err != nil {
			return err
		}
		for _, i := range got.Status.LoadBalancer.Ingress {
			shown += i.IP
		}
		if c := meta.FindStatusCondition(got.Status.Conditions, "fairlead.dev/Programmed"); shown != ip || reason != "" && (c == nil || c.Reason != reason) {
			return fmt.Errorf("got address %q and condition %v", shown, c)
		}
		return nil
	})
}

func (m migration) expectTraffic(s *v1.Service, ip string) {
	m.t.Helper()
	for _, route := range m.fleet.Routes(netip.MustParseAddr(ip), uint16(s.Spec.Ports[0].Port)) {
		m.eventually("a response from "+s.Name, func(ctx context.Context) error {
			_, err := m.tenant.Request(ctx, route, v1.ProtocolTCP, "web")
			return err
		})
	}
}
