//go:build long

package limits_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/testkit"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// outageDuration is how long the hub rejects all requests.
	outageDuration = 15 * time.Second
	// maxRequestRate limits each component's requests per second during the outage. It allows for
	// four Services, one LoadBalancer and ten watches.
	maxRequestRate = 25
)

// TestUnreliableAPIServer checks that slow, failed and truncated responses only delay changes.
// Traffic must keep flowing, addresses must stay allocated, and components must back off and
// converge after the API server recovers.
func TestUnreliableAPIServer(t *testing.T) {
	h := startHub(t, testkit.Options{Name: "hub"})
	own := &hub{Cluster: kubetest.StartCluster(t, testkit.Options{Name: "shop"}, rbac.InstallTenant), t: t}
	faults := map[string]*faultProxy{}
	for i, name := range []string{"manager", "proxy", "agent"} {
		faults[name] = startFaultProxy(t, h.RESTConfig(), uint64(i))
	}
	setMode := func(w faultMode) {
		for _, f := range faults {
			f.setMode(w)
		}
	}
	setMode(flaky)
	h.createDefaults(tenant("shop", nil))
	h.startManager(faults["manager"].wrapKubeconfig(t, h.managerKubeconfig()))
	startSupervised(t, h.proxyCommand("edge-1", faults["proxy"].wrapKubeconfig(t, h.ProxyKubeconfig(h.t, "edge-1")), t.TempDir()))
	startSupervised(t, testkit.Command{Name: "agent", Path: fairleadBinary, Args: []string{
		"agent", "--tenant=shop", "--hub-kubeconfig=" + faults["agent"].wrapKubeconfig(t, h.KubeconfigFor(h.t, "shop", v1alpha1.AgentServiceAccount)),
		"--kubeconfig=" + own.KubeconfigFor(own.t, v1alpha1.SystemNamespace, "fairlead-agent"), "--metrics-address=",
	}})
	target := startTarget(t)
	web := loadBalancer("shop", "web", target)
	g := kubetest.NodeTargets("shop", target.Addr())
	g.Name = "mine"
	g.Labels = map[string]string{"of": "web"}
	web.Spec.Selector = &metav1.LabelSelector{MatchLabels: g.Labels}
	h.Create(h.t, g, web)
	own.Create(own.t, service(0), service(1), service(2))
	at := h.waitForServing(web)
	for i := range 3 {
		own.waitForIngress(i)
	}
	t.Log("all load balancers were provisioned despite intermittent faults")

	setMode(rejectAll)
	before := h.addressPhases()
	own.changeDuringOutage(at)
	for name, f := range faults {
		received, early := f.setMode(noFaults)
		t.Logf("%s sent %d requests in %s; early retries: %v", name, received, outageDuration, early)
		if rate := float64(received) / outageDuration.Seconds(); rate > maxRequestRate {
			t.Errorf("the %s sent %.0f requests per second during the outage", name, rate)
		}
		for _, what := range slices.Sorted(maps.Keys(early)) {
			if strings.HasSuffix(what, "/leases/fairlead-manager watch=false") {
				continue // Leader election retries every two seconds regardless of Retry-After.
			}
			t.Errorf("the %s ignored Retry-After %d times for %s", name, early[what], what)
		}
	}
	if after := h.addressPhases(); !maps.Equal(before, after) {
		t.Errorf("allocations changed from %v to %v during the outage", before, after)
	}
	h.waitForConvergence(own, at)
}

// changeDuringOutage deletes one Service, creates another, and checks traffic until the outage
// ends.
func (h *hub) changeDuringOutage(at netip.AddrPort) {
	h.t.Helper()
	kubetest.Must(h.t, h.API.Delete(h.t.Context(), service(0)))
	h.Create(h.t, service(3))
	for end := time.Now().Add(outageDuration); time.Now().Before(end); {
		if err := checkResponds(h.t.Context(), at); err != nil {
			h.t.Fatalf("connecting during the outage: %v", err)
		}
	}
}

// waitForConvergence waits until the changes made during the outage have taken effect.
func (h *hub) waitForConvergence(own *hub, at netip.AddrPort) {
	h.t.Helper()
	own.waitForIngress(3)
	poll.Eventually(h.t, waitTimeout, "the Service to be deleted and its address released", func(ctx context.Context) error {
		if err := own.API.Get(ctx, client.ObjectKeyFromObject(service(0)), &corev1.Service{}); !apierrors.IsNotFound(err) {
			return fmt.Errorf("getting the Service: got %v, want NotFound", err)
		}
		if n := len(h.addressPhases()); n != 4 {
			return fmt.Errorf("got %d Addresses, want 4", n)
		}
		return nil
	})
	poll.Eventually(h.t, waitTimeout, "every LoadBalancer to be programmed", func(ctx context.Context) error {
		all := &clusterv1.LoadBalancerList{}
		if err := h.API.List(ctx, all); err != nil {
			return err
		}
		for _, l := range all.Items {
			if len(l.Status.Addresses) == 0 {
				return errors.New(l.Name + " has no address")
			}
		}
		return checkResponds(ctx, at)
	})
}

func (h *hub) addressPhases() map[string]v1alpha1.AddressPhase {
	h.t.Helper()
	all := &v1alpha1.AddressList{}
	kubetest.Must(h.t, h.API.List(h.t.Context(), all))
	out := map[string]v1alpha1.AddressPhase{}
	for _, a := range all.Items {
		out[a.Name] = a.Spec.Phase
	}
	return out
}

func service(n int) *corev1.Service {
	return &corev1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "web-" + strconv.Itoa(n)},
		Spec:       corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer, Ports: []corev1.ServicePort{{Port: 80}}},
	}
}

func (h *hub) waitForIngress(n int) {
	h.t.Helper()
	poll.Eventually(h.t, waitTimeout, fmt.Sprintf("Service %d to have an address", n), func(ctx context.Context) error {
		s := service(n)
		if err := h.API.Get(ctx, client.ObjectKeyFromObject(s), s); err != nil {
			return err
		}
		if len(s.Status.LoadBalancer.Ingress) == 0 {
			return fmt.Errorf("conditions %+v", s.Status.Conditions)
		}
		return nil
	})
}
