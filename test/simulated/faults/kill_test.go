//go:build long

package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// randomCrashes sends SIGKILL to random Fairlead and hub processes while Services are created and
// deleted. Each process restarts after a second. No request may fail, because the kernel forwards
// the traffic, and deleted Services must leave no objects behind.
func randomCrashes(t *testing.T, w *fixture) {
	duration := scaled(45*time.Second, 5*time.Minute)
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	tenant, victims, kills := w.Tenants[0], w.victims(), map[string]int{}
	last := 0
	createService(t, tenant, churned(last), "")
	w.expectNoDisruption(t, w.allProxies(), [2]int{heldConns, heldConns}, func() {
		for began := time.Now(); time.Since(began) < duration || len(kills) < len(victims); {
			v := victims[random.IntN(len(victims))]
			if !v.Running() {
				pause(t, pollInterval)
				continue
			}
			kubetest.Must(t, v.Kill())
			kills[v.Name()]++
			createService(t, tenant, churned(last+1), "")
			deleteService(t, tenant, churned(last))
			last++
			pause(t, time.Duration(500+random.IntN(2500))*time.Millisecond)
		}
		waitForResponses(t, tenant, waitForAddress(t, tenant, churned(last)), w.allProxies()...)
		w.waitForAddressCount(t, tenant, 2)
	})
	t.Logf("killed %v; created %d Services and deleted %d", kills, last+1, last)
	total, crashes := 0, w.TakeCrashes()
	for _, n := range kills {
		total += n
	}
	if len(crashes) != total {
		t.Errorf("got %d crashes, want only the %d injected ones: %s", len(crashes), total, strings.Join(crashes, "; "))
	}
	deleteService(t, tenant, churned(last))
}

func churned(i int) string { return fmt.Sprintf("churned-%d", i) }

// waitForAddressCount waits until a tenant has exactly want LoadBalancers and allocated Addresses.
func (w *fixture) waitForAddressCount(t *testing.T, tenant *fleet.Tenant, want int) {
	t.Helper()
	poll.Eventually(t, 2*waitTimeout, fmt.Sprintf("%s to have %d addresses", tenant.Name(), want), func(ctx context.Context) error {
		addresses, balancers := &v1alpha1.AddressList{}, &clusterv1.LoadBalancerList{}
		if err := w.Hub.API.List(ctx, addresses); err != nil {
			return err
		}
		if err := w.Hub.API.List(ctx, balancers, client.InNamespace(tenant.Name())); err != nil {
			return err
		}
		have := 0
		for _, a := range addresses.Items {
			for _, h := range a.Spec.Holders {
				if h.Namespace != tenant.Name() {
					continue
				}
				if a.Spec.Phase != v1alpha1.AddressAllocated {
					return fmt.Errorf("%s is %s", a.Name, a.Spec.Phase)
				}
				have++
			}
		}
		if have != want || len(balancers.Items) != want {
			return fmt.Errorf("got %d Addresses and %d LoadBalancers", have, len(balancers.Items))
		}
		return nil
	})
}

// victims returns all Fairlead processes and the hub's control plane processes.
func (w *fixture) victims() []*testkit.Process {
	all := append(w.Hub.Processes(), w.Manager.Process)
	for _, p := range w.Proxies {
		all = append(all, p.Process)
	}
	for _, t := range w.Tenants {
		all = append(all, t.Agent.Process)
	}
	return all
}
