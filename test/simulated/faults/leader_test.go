//go:build long

package faults

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// Each tenant has more Services than the pool has addresses, so released addresses are reused.
	contended  = 8
	contenders = 12
)

// leaderOverlap pauses the leading manager until a standby takes over, then resumes it. Services
// compete for too few addresses throughout, and no address may be allocated twice.
func leaderOverlap(t *testing.T, w *fixture) {
	w.createContenders(t)
	leader := waitForLeader(t, w, "")
	second := w.startStandbyManager(t)
	b := watchAllocations(t, w)
	w.expectNoDisruption(t, w.allProxies(), [2]int{heldConns, heldConns}, func() {
		b.churn(t, contended/2)
		kubetest.Must(t, w.Manager.Process.Pause())
		w.churn(t, 0, func() {})
		taken := waitForLeader(t, w, leader)
		w.churn(t, 1, func() {})
		kubetest.Must(t, w.Manager.Process.Resume())
		b.churn(t, contended)
		if now := waitForLeader(t, w, ""); now != taken {
			t.Errorf("the leader is %s after the old leader resumed, want %s", now, taken)
		}
		b.verify(t)
	})
	allocations, again := b.close()
	t.Logf("%d allocations of %d addresses, %d of them to a different Service", allocations, contended, again)
	if again < contended {
		t.Errorf("only %d of %d allocations reused an address, too few for a meaningful test", again, allocations)
	}
	for _, tenant := range w.Tenants {
		for i := range contenders {
			deleteService(t, tenant, contender(i))
		}
	}
	kubetest.Must(t, second.Kill())
	waitForLeader(t, w, leaderOf(t, w))
}

// createContenders creates a small AddressPool, its class, and competing Services in both tenants.
func (w *fixture) createContenders(t *testing.T) {
	t.Helper()
	first := w.Network.PoolRange().Addr().As4()
	pool := &v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: "contended"}}
	pool.Spec.Ranges = []string{fmt.Sprintf("%d.%d.%d.208/29", first[0], first[1], first[2])}
	class := &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: "contended"}}
	class.Spec.Proxy = &v1alpha1.ClassProxy{Pool: "edge"}
	class.Spec.AddressPools = []string{pool.Name}
	kubetest.Must(t, client.IgnoreAlreadyExists(w.Hub.API.Create(t.Context(), pool)))
	kubetest.Must(t, client.IgnoreAlreadyExists(w.Hub.API.Create(t.Context(), class)))
	for _, tenant := range w.Tenants {
		for i := range contenders {
			createService(t, tenant, contender(i), class.Name)
		}
	}
}

func contender(i int) string { return fmt.Sprintf("contender-%d", i) }

// churn deletes a third of the Services that compete for addresses, calls the given function, and
// then recreates the Services.
func (w *fixture) churn(t *testing.T, round int, between func()) {
	t.Helper()
	for _, tenant := range w.Tenants {
		for i := range contenders {
			if i%3 == round%3 {
				deleteService(t, tenant, contender(i))
			}
		}
	}
	between()
	for _, tenant := range w.Tenants {
		for i := range contenders {
			if i%3 != round%3 {
				continue
			}
			createService(t, tenant, contender(i), "contended")
		}
	}
}

func leaderOf(t *testing.T, w *fixture) string {
	t.Helper()
	l := &coordinationv1.Lease{}
	kubetest.Must(t, w.Hub.API.Get(t.Context(), client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: app.ManagerLease}, l))
	return ptr.Deref(l.Spec.HolderIdentity, "")
}

// waitForLeader waits until the leading manager's identity differs from the given one, and returns
// the new identity.
func waitForLeader(t *testing.T, w *fixture, other string) (name string) {
	t.Helper()
	poll.Eventually(t, waitTimeout, "a manager to lead", func(context.Context) error {
		name = leaderOf(t, w)
		if name == "" || name == other {
			return fmt.Errorf("the Lease holder is %q", name)
		}
		return nil
	})
	return name
}

func (w *fixture) startStandbyManager(t *testing.T) *testkit.Process {
	t.Helper()
	kubeconfig, err := w.Hub.ServiceAccountKubeconfig(t.Context(), v1alpha1.SystemNamespace, "fairlead-manager")
	kubetest.Must(t, err)
	p, err := testkit.StartProcess(testkit.Command{
		Name: "second manager", Path: w.binary, Args: []string{"manager", "--kubeconfig=" + kubeconfig}, Log: filepath.Join(w.Dir, "manager-2.log"),
	})
	kubetest.Must(t, err)
	t.Cleanup(func() {
		if err := p.Kill(); err != nil {
			t.Error(err)
		}
	})
	return p
}

// allocationHistory records which LoadBalancers each address of the test's small pool was allocated
// to.
type allocationHistory struct {
	w     *fixture
	watch watch.Interface
	done  chan struct{}

	mu         sync.Mutex
	holders    map[string][]string // Each address's LoadBalancers as namespace/name, oldest first.
	violations []string
}

func watchAllocations(t *testing.T, w *fixture) *allocationHistory {
	t.Helper()
	watcher, err := w.Hub.API.Watch(t.Context(), &v1alpha1.AddressList{})
	kubetest.Must(t, err)
	b := &allocationHistory{w: w, watch: watcher, done: make(chan struct{}), holders: map[string][]string{}}
	go func() {
		defer close(b.done)
		phase := map[string]v1alpha1.AddressPhase{}
		for e := range watcher.ResultChan() {
			a, ok := e.Object.(*v1alpha1.Address)
			if !ok || a.Spec.Pool != "contended" {
				continue
			}
			b.record(a, e.Type, phase)
		}
	}()
	t.Cleanup(func() { b.close() })
	return b
}

// record adds a watch event to the history. It checks that an allocated Address belongs to exactly
// one LoadBalancer, and enters phase Releasing before it is deleted or reassigned.
func (b *allocationHistory) record(a *v1alpha1.Address, event watch.EventType, phase map[string]v1alpha1.AddressPhase) {
	b.mu.Lock()
	defer b.mu.Unlock()
	was := phase[a.Name]
	if event == watch.Deleted {
		if was == v1alpha1.AddressAllocated {
			b.violations = append(b.violations, fmt.Sprintf("%s was deleted while allocated to %v", a.Name, a.Spec.Holders))
		}
		delete(phase, a.Name)
		return
	}
	phase[a.Name] = a.Spec.Phase
	if a.Spec.Phase != v1alpha1.AddressAllocated {
		return
	}
	if len(a.Spec.Holders) != 1 {
		b.violations = append(b.violations, fmt.Sprintf("%s is allocated to %v, want exactly one holder", a.Name, a.Spec.Holders))
		return
	}
	holder := a.Spec.Holders[0].Namespace + "/" + a.Spec.Holders[0].Name
	had := b.holders[a.Name]
	switch {
	case len(had) == 0 || was != v1alpha1.AddressAllocated:
		b.holders[a.Name] = append(had, holder)
	case had[len(had)-1] != holder:
		b.violations = append(b.violations, fmt.Sprintf("%s moved from %s to %s without being released", a.Name, had[len(had)-1], holder))
	}
}

// churn recreates Services until addresses have been reassigned the given number of times.
func (b *allocationHistory) churn(t *testing.T, reassignments int) {
	t.Helper()
	round := 0
	poll.Every(t, pollInterval, 2*waitTimeout, fmt.Sprintf("%d address reassignments", reassignments), func(context.Context) error {
		before := b.lastHolders()
		b.w.churn(t, round, func() {
			// A timeout is expected if none of the deleted Services had an address.
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			_ = poll.Until(ctx, pollInterval, "a released address to be reallocated", func(context.Context) error {
				if maps.Equal(b.lastHolders(), before) {
					return errors.New("no address has changed holders")
				}
				return nil
			})
		})
		round++
		if _, n := b.count(); n < reassignments {
			return fmt.Errorf("got %d reassignments", n)
		}
		return nil
	})
}

func (b *allocationHistory) lastHolders() map[string]string {
	b.mu.Lock()
	defer b.mu.Unlock()
	out := map[string]string{}
	for a, holders := range b.holders {
		out[a] = holders[len(holders)-1]
	}
	return out
}

// count returns the number of allocations, and how many of them gave an address to a different
// LoadBalancer.
func (b *allocationHistory) count() (allocations, reassignments int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, holders := range b.holders {
		allocations += len(holders)
		for i, h := range holders {
			if i > 0 && h != holders[i-1] {
				reassignments++
			}
		}
	}
	return allocations, reassignments
}

// close stops the watch and returns the final counts.
func (b *allocationHistory) close() (allocations, reassignments int) {
	b.watch.Stop()
	<-b.done
	return b.count()
}

// verify waits until each address of the pool appears on exactly one Service and reaches that
// tenant's Pods. It then reports any invalid allocations that the watch saw.
func (b *allocationHistory) verify(t *testing.T) {
	t.Helper()
	poll.Eventually(t, 2*waitTimeout, "each contended address to belong to one Service", func(ctx context.Context) error {
		published := map[string]string{}
		for _, tenant := range b.w.Tenants {
			for i := range contenders {
				a, err := tenant.ServiceAddress(ctx, contender(i))
				if err != nil {
					continue
				}
				if other, taken := published[a.String()]; taken {
					return fmt.Errorf("%s appears both in tenant %s and on Service %s/%s", a, other, tenant.Name(), contender(i))
				}
				published[a.String()] = tenant.Name()
				if err := checkResponds(ctx, tenant, a, b.w.allProxies()...); err != nil {
					return err
				}
			}
		}
		if len(published) != contended {
			return fmt.Errorf("only %d addresses appear on Services", len(published))
		}
		return nil
	})
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.violations) > 0 {
		slices.Sort(b.violations)
		t.Errorf("invalid allocations: %s", strings.Join(b.violations, "; "))
	}
}
