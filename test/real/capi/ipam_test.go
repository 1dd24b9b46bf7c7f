//go:build long

package capi_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"github.com/go-logr/logr"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	ipamv1 "sigs.k8s.io/cluster-api/api/ipam/v1beta2"
	"sigs.k8s.io/controller-runtime/pkg/client"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"
)

// ipamName is the name of the example's AddressPool and class, and of the test's Tenant.
const ipamName = "ipam"

// TestIPAMPool follows the example's pool from a hub without Cluster API to the pool's deletion.
func TestIPAMPool(t *testing.T) {
	const (
		firstAddress  = "127.82.0.1"
		secondAddress = "127.82.0.2"
		staticAddress = "127.82.1.1"
	)
	ctrllog.SetLogger(logr.Discard())
	h := startHub(t, "hub", t.TempDir())
	kubetest.Must(t, ipamv1.AddToScheme(h.API.Scheme()))
	h.startFairlead(managerMetrics)
	h.startProxy(dataPlane{name: "builtin", addresses: staticAddress + "/32", args: dataPlanes[0].args})
	pool := h.createIPAMPool()

	t.Log("Without the IPAM CRDs, the pool says what is missing.")
	first := h.createIPAMLoadBalancer("first")
	h.waitForPoolCondition(pool, v1alpha1.ConditionReady, metav1.ConditionFalse, clusterv1.ReasonNotInstalled)
	h.waitForNoAddress(first, clusterv1.ReasonIPAMFailed)

	t.Log("The pool recovers when Cluster API is installed.")
	h.startCoreProvider()
	responder := &ipamResponder{api: h.API, addresses: []string{firstAddress}}
	kubetest.Run(t, "IPAM responder", responder.run)
	h.waitForAddress(first, firstAddress)

	t.Log("The provider is exhausted. The Tenant's quota allows one more claim for two LoadBalancers.")
	second := h.createIPAMLoadBalancer("second")
	third := h.createIPAMLoadBalancer("third")
	h.waitForNoAddress(second, clusterv1.ReasonPoolExhausted)
	h.waitForNoAddress(third, clusterv1.ReasonPoolExhausted)
	h.waitForPoolCondition(pool, clusterv1.ConditionDegraded, metav1.ConditionTrue, clusterv1.ReasonPoolExhausted)
	if got := h.ipamClaims(); len(got) != 2 {
		t.Fatalf("got %d claims, want 2", len(got))
	}

	t.Log("An address of another pool is reported, and replaced after the fix.")
	responder.setAddresses(firstAddress, staticAddress)
	h.waitForPoolCondition(pool, clusterv1.ConditionDegraded, metav1.ConditionTrue, v1alpha1.ReasonIPAMAddressConflict)
	responder.setAddresses(firstAddress, secondAddress)
	h.Delete(t, h.claimOf(staticAddress))
	h.waitForAddress(second, secondAddress)
	h.waitForNoAddress(third, clusterv1.ReasonQuotaExceeded)
	h.Delete(t, third)

	t.Log("A claim outlasts the quarantine, a restart of the manager and the deletion of its pool.")
	firstClaim, secondClaim := h.claimOf(firstAddress), h.claimOf(secondAddress)
	h.Delete(t, first)
	h.WaitDeleted(t, first)
	h.stopManager()
	kubetest.Must(t, kubetest.DeleteInUse(t.Context(), h.API, pool))
	// The deletion of this claim, which nobody needs, shows that the new manager has cleaned up.
	stray := &ipamv1.IPAddressClaim{
		ObjectMeta: metav1.ObjectMeta{Namespace: firstClaim.Namespace, Name: "stray", Labels: firstClaim.Labels},
		Spec:       firstClaim.Spec,
	}
	h.Create(t, stray)
	kubetest.Must(t, h.manager.Start())
	h.WaitDeleted(t, stray)
	h.waitForPoolCondition(pool, v1alpha1.ConditionDeletionBlocked, metav1.ConditionTrue, "")
	h.waitForAddress(second, secondAddress)
	if h.claimOf(firstAddress).UID != firstClaim.UID || h.claimOf(secondAddress).UID != secondClaim.UID {
		t.Fatal("a claim was replaced")
	}

	t.Log("The pool returns every address before it disappears.")
	h.Delete(t, second)
	kubetest.Update(t, h.API, pool, func(p *v1alpha1.AddressPool) { p.Spec.Quarantine = nil })
	h.WaitDeleted(t, pool)
	for _, claim := range h.ipamClaims() {
		if claim.DeletionTimestamp == nil {
			t.Errorf("claim %s is left", claim.Name)
		}
	}
	poll.Eventually(t, waitTimeout, "the provider to release all addresses", func(context.Context) error {
		if left := h.ipamClaims(); len(left) > 0 {
			return fmt.Errorf("%d claims are left", len(left))
		}
		return nil
	})
	if early := responder.returnedInUse(); len(early) > 0 {
		t.Errorf("claims were deleted while their Address objects existed: %v", early)
	}
}

// createIPAMPool creates the example's AddressPool, a class and a Tenant that can have two addresses.
func (h *hub) createIPAMPool() *v1alpha1.AddressPool {
	h.t.Helper()
	example := readManifests(h, filepath.Join(root(h.t), "examples", "cluster-api", "ipam-pool.yaml"))
	tenant := &v1alpha1.Tenant{
		ObjectMeta: metav1.ObjectMeta{Name: ipamName},
		Spec: v1alpha1.TenantSpec{
			TargetCIDRs:  []string{"127.83.0.0/24"},
			DefaultClass: ipamName,
			Quota:        &v1alpha1.TenantQuota{Addresses: new(int32(2))},
		},
	}
	h.Ensure(h.t, &unstructured.Unstructured{Object: example[0]}, kubetest.ProxyClass(ipamName, "builtin", ipamName), tenant)
	kubetest.WaitSlow(h.t, h.API, tenant, waitTimeout, "Ready", func(tenant *v1alpha1.Tenant) error {
		return checkTrue(tenant.Status.Conditions, v1alpha1.ConditionReady)
	})
	return &v1alpha1.AddressPool{ObjectMeta: metav1.ObjectMeta{Name: ipamName}}
}

// startCoreProvider installs only Cluster API's core, which has the IPAM CRDs and webhooks.
func (h *hub) startCoreProvider() {
	h.t.Helper()
	dir := h.t.TempDir()
	for _, group := range []string{"addons", "cluster", "ipam", "runtime"} {
		files, err := filepath.Glob(filepath.Join(root(h.t), "bin", "capi", "crd", group+".*.yaml"))
		kubetest.Must(h.t, err)
		for _, file := range files {
			kubetest.Must(h.t, os.Symlink(file, filepath.Join(dir, filepath.Base(file))))
		}
	}

	h.installCRDs(dir)
	h.startSelectedProviders(providers[:1])
}

func (h *hub) createIPAMLoadBalancer(name string) *clusterv1.LoadBalancer {
	h.t.Helper()
	l := manualLoadBalancer(ipamName, dataPlane{name: ipamName})
	l.Name = name
	h.Ensure(h.t, l)
	return l
}

func (h *hub) waitForPoolCondition(pool *v1alpha1.AddressPool, kind string, status metav1.ConditionStatus, reason string) {
	h.t.Helper()
	kubetest.WaitSlow(h.t, h.API, pool, waitTimeout, kind+" "+reason, func(p *v1alpha1.AddressPool) error {
		return kubetest.CheckCondition(p.Status.Conditions, kind, status, reason)
	})
}

func (h *hub) waitForNoAddress(l *clusterv1.LoadBalancer, reason string) {
	h.t.Helper()
	kubetest.WaitSlow(h.t, h.API, l, waitTimeout, reason, func(l *clusterv1.LoadBalancer) error {
		return kubetest.CheckCondition(l.Status.Conditions, clusterv1.ConditionAddressAllocated, metav1.ConditionFalse, reason)
	})
}

func (h *hub) waitForAddress(l *clusterv1.LoadBalancer, want string) {
	h.t.Helper()
	if got := h.waitForProgrammed(l).Addr().String(); got != want {
		h.t.Fatalf("%s has the address %s, want %s", l.Name, got, want)
	}
}

func (h *hub) ipamClaims() []ipamv1.IPAddressClaim {
	h.t.Helper()
	list := &ipamv1.IPAddressClaimList{}
	kubetest.Must(h.t, h.API.List(h.t.Context(), list, client.MatchingLabels{"fairlead.dev/address-pool": ipamName}))
	return list.Items
}

// claimOf returns the claim that was answered with an address.
func (h *hub) claimOf(address string) *ipamv1.IPAddressClaim {
	h.t.Helper()
	answers := &ipamv1.IPAddressList{}
	kubetest.Must(h.t, h.API.List(h.t.Context(), answers))
	i := slices.IndexFunc(answers.Items, func(a ipamv1.IPAddress) bool { return a.Spec.Address == address })
	if i < 0 {
		h.t.Fatalf("no claim has the address %s", address)
	}

	answer := answers.Items[i]
	claim := &ipamv1.IPAddressClaim{ObjectMeta: metav1.ObjectMeta{Namespace: answer.Namespace, Name: answer.Spec.ClaimRef.Name}}
	h.Get(h.t, claim)
	return claim
}

// ipamResponder is a minimal IPAM provider.
type ipamResponder struct {
	api client.Client

	mu        sync.Mutex
	addresses []string
	early     []string // addresses that were returned while Fairlead had an Address object for them
}

func (r *ipamResponder) setAddresses(addresses ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.addresses = addresses
}

func (r *ipamResponder) returnedInUse() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.early)
}

func (r *ipamResponder) run(ctx context.Context) error {
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
			_ = r.sync(ctx) // The next tick retries after a conflict.
		}
	}
}

func (r *ipamResponder) sync(ctx context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	claims := &ipamv1.IPAddressClaimList{}
	if err := r.api.List(ctx, claims); err != nil {
		return err
	}

	var errs []error
	for i := range claims.Items {
		claim := &claims.Items[i]
		switch {
		case claim.DeletionTimestamp != nil:
			errs = append(errs, r.release(ctx, claim))
		case len(claim.Finalizers) == 0:
			claim.Finalizers = []string{"ipam.example.com/release"}
			errs = append(errs, r.api.Update(ctx, claim))
		case claim.Status.AddressRef.Name == "":
			errs = append(errs, r.answer(ctx, claim))
		}
	}
	return errors.Join(errs...)
}

// answer assigns the first free address to a claim, or reports that there is none.
func (r *ipamResponder) answer(ctx context.Context, claim *ipamv1.IPAddressClaim) error {
	assigned := &ipamv1.IPAddressList{}
	if err := r.api.List(ctx, assigned); err != nil {
		return err
	}
	free := slices.DeleteFunc(slices.Clone(r.addresses), func(address string) bool {
		return slices.ContainsFunc(assigned.Items, func(a ipamv1.IPAddress) bool {
			return a.Spec.Address == address && a.Name != claim.Name
		})
	})
	if len(free) == 0 {
		changed := meta.SetStatusCondition(&claim.Status.Conditions, metav1.Condition{
			Type:   ipamv1.IPAddressClaimReadyCondition,
			Status: metav1.ConditionFalse,
			Reason: ipamv1.IPAddressClaimReadyPoolExhaustedReason,
		})
		if !changed {
			return nil
		}
		return r.api.Status().Update(ctx, claim)
	}

	err := r.api.Create(ctx, &ipamv1.IPAddress{
		ObjectMeta: metav1.ObjectMeta{
			Namespace:       claim.Namespace,
			Name:            claim.Name,
			OwnerReferences: []metav1.OwnerReference{*metav1.NewControllerRef(claim, ipamv1.GroupVersion.WithKind("IPAddressClaim"))},
		},
		Spec: ipamv1.IPAddressSpec{
			ClaimRef: ipamv1.IPAddressClaimReference{Name: claim.Name},
			PoolRef:  claim.Spec.PoolRef,
			Address:  free[0],
			Prefix:   new(int32(24)),
		},
	})
	if client.IgnoreAlreadyExists(err) != nil {
		return err
	}

	claim.Status = ipamv1.IPAddressClaimStatus{AddressRef: ipamv1.IPAddressReference{Name: claim.Name}}
	return r.api.Status().Update(ctx, claim)
}

// release frees the address of a deleted claim, and records whether Fairlead still had it.
func (r *ipamResponder) release(ctx context.Context, claim *ipamv1.IPAddressClaim) error {
	answer := &ipamv1.IPAddress{}
	err := r.api.Get(ctx, client.ObjectKeyFromObject(claim), answer)
	if client.IgnoreNotFound(err) != nil {
		return err
	}

	if err == nil {
		if r.api.Get(ctx, client.ObjectKey{Name: answer.Spec.Address}, &v1alpha1.Address{}) == nil {
			r.early = append(r.early, answer.Spec.Address)
		}
		if err := r.api.Delete(ctx, answer); err != nil {
			return err
		}
	}

	claim.Finalizers = nil
	return r.api.Update(ctx, claim)
}
