package provider

import (
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const onlyAddress = "192.0.2.10"

func testPool() ipam.Pool {
	address := netip.MustParseAddr(onlyAddress)
	return ipam.Pool{
		Name:          "appliance",
		Ranges:        []ipam.Range{{First: address, Last: address}},
		Namespaces:    labels.Everything(),
		SharingPolicy: ipam.SharingAny,
		MaxPerTenant:  ipam.Unlimited,
	}
}

func newTestAllocator(c client.Client) *allocator.Allocator {
	a := allocator.New(allocator.Options{
		Logger:       slog.New(slog.DiscardHandler),
		Client:       c,
		Reader:       c,
		Applied:      func(string, proxystate.Version) bool { return true },
		Enqueue:      func(ipam.Ref) {},
		UsageChanged: func(_, _ []string) {},
	})
	a.SetPools([]ipam.Pool{testPool()})
	return a
}

func testRequest(req *backend.Request) ipam.Request {
	return ipam.Request{
		Ref:   req.Ref(),
		Owner: ipam.Owner{Namespace: req.LoadBalancer.Namespace, Quota: ipam.NoQuota},
		Ports: allocator.PortsOf(req.LoadBalancer.Spec.Ports),
		Pools: []string{"appliance"},
	}
}

// poolTest has a template whose class allocates from a pool with one address.
type poolTest struct {
	*Backend
	t *testing.T
}

func newPoolTest(t *testing.T) poolTest {
	template := &unstructured.Unstructured{Object: map[string]any{}}
	template.SetGroupVersionKind(foo.WithVersion("v1").GroupVersion().WithKind(foo.Kind + "Template"))
	template.SetNamespace(v1alpha1.SystemNamespace)
	template.SetName("default")
	return poolTest{newTestBackend(t, "", template), t}
}

func (p poolTest) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p poolTest) newRequest(name string, port int32) *backend.Request {
	l := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name, UID: "1"}}
	l.Spec.Ports = []clusterv1.Port{{Port: port}}
	p.must(p.Client.Create(p.t.Context(), l))

	class := &v1alpha1.LoadBalancerClass{}
	class.Spec.AddressPools = []string{"appliance"}
	class.Spec.InfrastructureTemplate = &clusterv1.ObjectReference{APIGroup: foo.Group, Kind: foo.Kind + "Template", Name: "default"}
	return &backend.Request{LoadBalancer: l, Class: class}
}

func (p poolTest) reconcile(req *backend.Request) backend.Status {
	p.t.Helper()
	p.must(p.Allocator.ReleaseProxied(p.t.Context(), req.Ref())) // As the proxy backend does first.
	status, err := p.Ensure(p.t.Context(), req)
	p.must(err)
	return status
}

func (p poolTest) objectOf(req *backend.Request) *unstructured.Unstructured {
	o, err := p.read(p.t.Context(), p.Client, foo.WithVersion("v1"), "shop", req.LoadBalancer.Name)
	p.must(err)
	return o
}

func (p poolTest) setFinalizers(req *backend.Request, finalizers ...string) {
	o := p.objectOf(req)
	o.SetFinalizers(finalizers)
	p.must(p.Client.Update(p.t.Context(), o))
}

func (p poolTest) checkPhase(want v1alpha1.AddressPhase) {
	p.t.Helper()
	address := &v1alpha1.Address{}
	name := ipam.AddressName(netip.MustParseAddr(onlyAddress))
	p.must(p.Client.Get(p.t.Context(), client.ObjectKey{Name: name}, address))
	if address.Spec.Phase != want {
		p.t.Fatalf("the Address has phase %s, want %s", address.Spec.Phase, want)
	}
}

func TestPoolAddressIsReleasedOnlyAfterProviderObjectIsGone(t *testing.T) {
	for _, cause := range []string{"deletion", "change of backend"} {
		t.Run(cause, func(t *testing.T) {
			p := newPoolTest(t)
			cleanUp := p.Delete
			if cause != "deletion" {
				cleanUp = p.Release
			}

			req := p.newRequest("web", 80)
			p.reconcile(req)
			p.reconcile(req)
			if got := addressOf(p.objectOf(req)).String(); got != onlyAddress {
				t.Fatalf("spec.address = %s, want %s", got, onlyAddress)
			}

			p.setFinalizers(req, "example.com/provider")
			p.must(p.Allocator.ReleaseProxied(t.Context(), req.Ref()))
			wait, err := cleanUp(t.Context(), req)
			p.must(err)
			if wait.Reason == "" {
				t.Error("the cleanup does not wait for the provider")
			}
			p.checkPhase(v1alpha1.AddressAllocated)

			p.setFinalizers(req)
			wait, err = cleanUp(t.Context(), req)
			p.must(err)
			if wait.Reason != "" {
				t.Errorf("the cleanup still waits: %s", wait.Message)
			}
			p.checkPhase(v1alpha1.AddressReleasing)
		})
	}
}

func TestProviderObjectIsNotCreatedWithoutItsOwnAddress(t *testing.T) {
	for name, test := range map[string]struct {
		prepare         func(poolTest, *backend.Request)
		reason, message string
	}{
		"exhausted pool": {
			prepare: func(p poolTest, _ *backend.Request) { p.reconcile(p.newRequest("first", 443)) },
			reason:  clusterv1.ReasonPoolExhausted,
			message: "extend the pool",
		},
		"endpoint in use": {
			prepare: func(p poolTest, req *backend.Request) {
				p.reconcile(p.newRequest("first", 443))
				req.LoadBalancer.Spec.Endpoint = &clusterv1.Endpoint{Host: onlyAddress, Port: 80}
				p.must(p.Client.Update(p.t.Context(), req.LoadBalancer))
			},
			reason:  clusterv1.ReasonAddressInUse,
			message: "cannot share",
		},
		"pool of ports": {
			prepare: func(p poolTest, _ *backend.Request) {
				pool := testPool()
				pool.ByPort = true
				p.Allocator.SetPools([]ipam.Pool{pool})
			},
			reason:  clusterv1.ReasonNotSupported,
			message: "whole addresses",
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPoolTest(t)
			req := p.newRequest("web", 80)
			test.prepare(p, req)

			got := p.reconcile(req).Allocated
			if got.OK || got.Reason != test.reason || !strings.Contains(got.Message, test.message) {
				t.Errorf("AddressAllocated = %+v, want %s with %q", got, test.reason, test.message)
			}
			if p.objectOf(req) != nil {
				t.Error("the provider object was created")
			}
		})
	}
}

func TestLostAddressIsRecreatedFromProviderObject(t *testing.T) {
	p := newPoolTest(t)
	req := p.newRequest("web", 80)
	p.reconcile(req)

	p.must(p.Client.DeleteAllOf(t.Context(), &v1alpha1.Address{}))
	p.Allocator = newTestAllocator(p.Client)
	p.reconcile(req)
	p.checkPhase(v1alpha1.AddressAllocated)
}

func TestPoolAddressCountsOnceTowardTenantQuota(t *testing.T) {
	p := newPoolTest(t)
	p.QuotaUsed = func(namespace string) int { return p.Allocator.UsageOf(namespace).LoadBalancers }
	req := p.newRequest("web", 80)
	req.Tenant = &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: "shop"}}
	req.Tenant.Spec.Quota = &v1alpha1.TenantQuota{LoadBalancers: new(int32(1))}

	status := p.reconcile(req)
	if p.objectOf(req) == nil {
		t.Errorf("the provider object was not created: %+v", status.Allocated)
	}
}

func TestTamperingWithLoadBalancerDoesNotReleaseAddress(t *testing.T) {
	for name, tamper := range map[string]func(poolTest, *backend.Request){
		"removed annotation": func(_ poolTest, req *backend.Request) { req.LoadBalancer.Annotations = nil },
		"forged annotation":  func(_ poolTest, req *backend.Request) { forgeReference(req) },
		"orphaned object": func(p poolTest, req *backend.Request) {
			o := p.objectOf(req)
			o.SetOwnerReferences(nil)
			p.must(p.Client.Update(p.t.Context(), o))
		},
	} {
		for _, cause := range []string{"deletion", "change of backend"} {
			t.Run(name+"/"+cause, func(t *testing.T) {
				p := newPoolTest(t)
				cleanUp := p.Delete
				if cause != "deletion" {
					cleanUp = p.Release
				}
				req := p.newRequest("web", 80)
				p.reconcile(req)
				p.setFinalizers(req, "example.com/provider")

				tamper(p, req)
				p.must(p.Client.Update(t.Context(), req.LoadBalancer))
				req.Class = &v1alpha1.LoadBalancerClass{}
				wait, err := cleanUp(t.Context(), req)
				p.must(err)
				if wait.Reason == "" {
					t.Error("the cleanup does not wait for the provider")
				}
				p.checkPhase(v1alpha1.AddressAllocated)

				p.setFinalizers(req)
				_, err = cleanUp(t.Context(), req)
				p.must(err)
				p.checkPhase(v1alpha1.AddressReleasing)
			})
		}
	}
}

func forgeReference(req *backend.Request) {
	req.LoadBalancer.Annotations[v1alpha1.AnnotationImplementedBy] = reference{foo.GroupKind, "other"}.String()
}

func TestForgedAnnotationKeepsAddressOfCurrentObject(t *testing.T) {
	p := newPoolTest(t)
	req := p.newRequest("web", 80)
	p.reconcile(req)

	forgeReference(req)
	req.Class.Spec.AddressPools = nil // With pools, the next step would reclaim a released address.
	p.must(p.Client.Update(t.Context(), req.LoadBalancer))
	p.reconcile(req)
	p.checkPhase(v1alpha1.AddressAllocated)
}
