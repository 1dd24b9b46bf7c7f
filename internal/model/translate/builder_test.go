package translate

import (
	"fmt"
	"runtime"
	"slices"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestNilAndEmptyObjects(t *testing.T) {
	b := New(Options{})
	for _, o := range []metav1.Object{
		(*clusterv1.LoadBalancer)(nil), (*v1alpha1.TargetGroup)(nil), (*v1alpha1.Address)(nil), (*v1alpha1.LoadBalancerClass)(nil), (*v1alpha1.Tenant)(nil), nil,
		&clusterv1.LoadBalancer{}, &v1alpha1.TargetGroup{}, &v1alpha1.Address{}, &v1alpha1.LoadBalancerClass{}, &v1alpha1.Tenant{}, &corev1.Pod{},
	} {
		b.Set(o)
		b.Config()
		b.Delete(o)
		b.Config()
	}
	if len(b.namespaces) > 0 || len(b.Config().Tenants) > 0 {
		t.Errorf("leaked namespaces: %v", b.namespaces)
	}
	b.SetLastGood(nil)
	Build(Objects{LoadBalancers: []*clusterv1.LoadBalancer{nil}}, Options{})
	if Validate(nil, nil, nil) != nil || ValidateClass(nil) != nil || ValidateTargetGroup(nil, nil, Admission{}) != nil || ValidateTenant(nil) != nil {
		t.Error("got problems for a nil object, want none")
	}
}

func TestStatusUpdateKeepsConfig(t *testing.T) {
	l, objects := shopObjects()
	b := New(Options{ProxyPool: "edge"})
	for _, o := range objects {
		b.Set(o)
	}
	p := b.Config()
	again := l.DeepCopy()
	again.ResourceVersion, again.Status.TargetSummary = "77", "1/1"
	again.Annotations = map[string]string{"x": "y"}
	b.Set(again)
	g := objects[2].(*v1alpha1.TargetGroup).DeepCopy()
	g.Status.TargetCount = 1
	b.Set(g)
	if b.Config() != p {
		t.Error("got a new Config, want the same pointer")
	}
}

// Objects may arrive before the objects that they refer to.
func TestObjectsArriveInAnyOrder(t *testing.T) {
	_, objects := shopObjects()
	for first := range objects {
		b := New(Options{ProxyPool: "edge"})
		for i := range objects {
			b.Set(objects[(first+i)%len(objects)])
			b.Config()
		}
		if p := b.Config(); len(p.Listeners) != 2 || len(p.Tenants["shop"].Groups) != 1 {
			t.Errorf("beginning with %T: %+v", objects[first], p)
		}
	}
}

// Garbage collections scan the whole heap, so what a change allocates determines its cost in a large pool.
func TestNewLoadBalancerAllocatesLittleForOthers(t *testing.T) {
	const (
		tenants, perTenant = 60, 200
		others             = tenants*perTenant + 1
		changes            = 10
		maxBytesPerOther   = 16
	)
	b := New(Options{ProxyPool: "edge"})
	b.Set(proxytest.Class())
	add := func(tenant, number int) {
		l, a := proxytest.LoadBalancer(fmt.Sprint("tenant-", tenant), fmt.Sprint("web-", number), fmt.Sprintf("198.18.%d.%d", tenant, number+1))
		b.Set(l)
		b.Set(a)
	}
	for tenant := range tenants {
		for number := range perTenant {
			add(tenant, number)
		}
	}
	add(tenants, 0)
	b.Config()

	// The lowest result excludes buffers that a library allocates again after a garbage collection has
	// emptied its sync.Pool. Each of package regexp has 37 kB. The race detector also drops pooled
	// buffers at random, so the list of listeners must be several times as large.
	var allocated []uint64
	for number := 1; number <= changes; number++ {
		add(tenants, number)

		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		config := b.Config()
		runtime.ReadMemStats(&after)

		if got, want := len(config.Listeners), others+number; got != want {
			t.Fatalf("got %d listeners, want %d", got, want)
		}
		allocated = append(allocated, after.TotalAlloc-before.TotalAlloc)
	}

	if got := slices.Min(allocated) / others; got > maxBytesPerOther {
		t.Errorf("allocated %d bytes for each other listener, want at most %d", got, maxBytesPerOther)
	}
}
