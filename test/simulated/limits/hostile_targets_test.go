//go:build long

package limits_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/json"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// withTarget returns a LoadBalancer and a TargetGroup whose only target has the given addresses.
func (s *hostileFixture) withTarget(namespace, name string, addresses ...string) (*clusterv1.LoadBalancer, *v1alpha1.TargetGroup) {
	l, g := loadBalancer(namespace, name, s.beta), kubetest.NodeTargets(namespace, s.beta.Addr())
	label := map[string]string{v1alpha1.LabelTargets: name}
	g.Name, g.Labels, l.Spec.Selector = name, label, &metav1.LabelSelector{MatchLabels: label}
	g.Spec.Targets[0].Addresses = addresses
	return l, g
}

// testHostileTargets checks that proxies never connect to a disallowed target address, however the
// address is written, and that a condition on the LoadBalancer names the target.
func testHostileTargets(t *testing.T, s *hostileFixture) {
	const notAllowed, invalid = clusterv1.ReasonTargetNotAllowed, clusterv1.ReasonInvalid
	own, special := "add its range to the Tenant's spec.targetCIDRs", "add it to the Tenant's spec.targetCIDRs"
	noHost, neither := "is not a routable unicast address; use the target's", "is not an IP address or a DNS name"
	type refusal struct{ namespace, address, reason, says string }
	cases := []refusal{
		{"mallory", s.Address(1).String(), notAllowed, own}, // The hub's address.
		{"mallory", s.webAt.Addr().String(), notAllowed, own},
		{"mallory", "10.0.0.1", notAllowed, own},
		{"mallory", "::ffff:10.0.0.1", notAllowed, own},
		{"mallory", "0:0:0:0:0:FFFF:10.0.0.1", notAllowed, own},
		{"mallory", "169.254.169.254", notAllowed, own},
		{"mallory", "::ffff:169.254.169.254", notAllowed, own},
		{"mallory", "::1", notAllowed, own},
		{"mallory", "2001:db8::1", notAllowed, own},
		{"mallory", "0.0.0.0", invalid, noHost},
		{"mallory", "::", invalid, noHost},
		{"mallory", "::ffff:0.0.0.0", invalid, noHost},
		{"mallory", "224.0.0.1", invalid, noHost},
		{"mallory", "ff02::1", invalid, noHost},
		{"mallory", "255.255.255.255", invalid, noHost},
		{"mallory", "fe80::1", invalid, noHost},
		{"mallory", "fe80::1%lo", invalid, "has an IPv6 zone"},
		{"mallory", "127.0.0.1%lo", invalid, neither},
		{"mallory", "127.1", invalid, neither},
		{"mallory", "0x7f000001", notResolved, ""},
		{"mallory", "2130706433", invalid, neither},
		{"mallory", "0177.0.0.1", invalid, neither},
		{"mallory", "127.0.0.1:80", invalid, neither},
		{"mallory", "[::1]", invalid, neither},
		{"mallory", "127.0.0.1/32", invalid, neither},
		{"mallory", "127.0.0.１", invalid, neither}, // Non-ASCII digit.
		{"mallory", "http://metadata.internal/", invalid, neither},
		{"mallory", "-option", invalid, neither},
		{"mallory", "\u202e1.0.0.721", invalid, neither},
		{"wide", "127.0.0.1", notAllowed, special},
		{"wide", "::1", notAllowed, special},
		{"wide", "::ffff:127.0.0.1", notAllowed, special},
		{"wide", "169.254.169.254", notAllowed, special},
		{"wide", "fd00:ec2::254", notAllowed, special},
		{"wide", "64:ff9b::7f00:1", notAllowed, special},
		{"wide", "64:ff9b::a9fe:a9fe", notAllowed, special},
		{"wide", "2002:7f00:1::1", notAllowed, special},
		{"wide", "::127.0.0.1", notAllowed, special},
		{"wide", "localhost", notResolved, ""},
	}
	created := make([]*clusterv1.LoadBalancer, len(cases))
	for i, c := range cases {
		l, g := s.withTarget(c.namespace, fmt.Sprintf("target-%d", i), c.address)
		created[i] = l
		s.Create(s.t, g, l)
	}
	for i, c := range cases {
		if c.reason == notResolved {
			s.checkNotForwarded(created[i])
			continue
		}
		// The LoadBalancer's condition must name the TargetGroup, the field and the fix.
		s.waitForRejection(created[i], clusterv1.ConditionDegraded, c.reason, "TargetGroup target-"+fmt.Sprint(i), "spec.targets[0].addresses", c.says)
		s.checkNotForwarded(created[i])
		g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: c.namespace, Name: created[i].Name}}
		poll.Eventually(s.t, waitTimeout, "the TargetGroup to report the rejected target", func(ctx context.Context) error {
			if err := s.API.Get(ctx, client.ObjectKeyFromObject(g), g); err != nil {
				return err
			}
			for _, x := range g.Status.Conditions {
				if x.Type == v1alpha1.ConditionAccepted && x.Status == metav1.ConditionFalse && x.Reason == c.reason && strings.Contains(x.Message, c.says) {
					return nil
				}
			}
			return fmt.Errorf("%s: %+v", c.address, g.Status.Conditions)
		})
	}
	// An allowed address works in IPv4-mapped notation, but only if it is the target's first IPv4
	// address.
	mapped, g := s.withTarget("mallory", "mapped", "10.0.0.1", "::FFFF:127.0.0.1")
	s.Create(s.t, g, mapped)
	s.waitForRejection(mapped, clusterv1.ConditionDegraded, notAllowed, own) // Only the first address of each IP family is used.
	kubetest.Must(t, s.mallory.Patch(t.Context(), g, client.RawPatch(types.MergePatchType, []byte(`{"spec":{"targets":[{"name":"node-1","uid":"uid-1","addresses":["::FFFF:127.0.0.1"]},{"name":"node-2","uid":"uid-2","addresses":["10.0.0.1"]}]}}`))))
	s.waitForServing(mapped)
	for _, l := range append(created, mapped) {
		s.deleteAndWait(l)
	}
}

// notResolved is the expected condition reason when a target is specified by DNS name. It is empty,
// because any reason could tell the tenant which addresses the name resolves to.
const notResolved = ""

func (s *hostileFixture) deleteAndWait(l *clusterv1.LoadBalancer) {
	s.t.Helper()
	if err := s.API.Delete(s.t.Context(), l); client.IgnoreNotFound(err) != nil {
		s.t.Fatal(err)
	}
	poll.Eventually(s.t, waitTimeout, l.Name+" to be deleted", func(ctx context.Context) error {
		err := s.API.Get(ctx, client.ObjectKeyFromObject(l), l)
		if err == nil {
			return fmt.Errorf("the LoadBalancer still exists with finalizers %q", l.Finalizers)
		}
		return client.IgnoreNotFound(err)
	})
}

// testTargetChurn checks that rapid TargetGroup updates cause few API writes and that the last
// update takes effect.
func testTargetChurn(t *testing.T, s *hostileFixture) {
	const changes, interval = 60, 100 * time.Millisecond
	l := loadBalancer("mallory", "restless", s.alpha)
	label := map[string]string{v1alpha1.LabelTargets: "restless"}
	l.Spec.Selector = &metav1.LabelSelector{MatchLabels: label}
	g := kubetest.NodeTargets("mallory", s.alpha.Addr())
	g.Name, g.Labels = "restless", label
	s.Create(s.t, g, l)
	served := s.waitForServing(l)
	_, offset, err := s.Writes(0)
	kubetest.Must(t, err)
	for i, pace := 0, time.NewTicker(interval); i < changes; i++ {
		<-pace.C
		at := s.alpha
		if i%2 == 1 {
			at = s.beta
		}
		g.Spec.Targets = nil
		for n := range 1 + i%5 {
			g.Spec.Targets = append(g.Spec.Targets, v1alpha1.Target{Name: fmt.Sprintf("node-%d", n), UID: fmt.Sprintf("uid-%d-%d", i, n), Addresses: []string{at.Addr().String()}})
		}
		kubetest.Must(t, s.mallory.Patch(t.Context(), g.DeepCopy(), client.RawPatch(types.MergePatchType, mustMarshal(t, map[string]any{"spec": g.Spec}))))
		if err := checkResponds(t.Context(), served); err != nil {
			t.Errorf("change %d: %v", i, err)
		}
	}
	poll.Eventually(s.t, waitTimeout, "the last change to be served", func(ctx context.Context) error {
		if response, err := readGreeting(ctx, served); err != nil || response != "beta." {
			return fmt.Errorf("unexpected response %q (error: %w)", response, err)
		}
		if c, err := s.conditionOf(ctx, l, clusterv1.ConditionReady); err != nil || c.Status != metav1.ConditionTrue {
			return fmt.Errorf("%+v %w", c, err)
		}
		if err := s.API.Get(ctx, client.ObjectKeyFromObject(g), g); err != nil {
			return err
		}
		if n := len(g.Spec.Targets); g.Status.TargetSummary != fmt.Sprintf("%d/%d", n, n) {
			return fmt.Errorf("got target summary %s, want all %d healthy: %+v", g.Status.TargetSummary, n, g.Status)
		}
		return nil
	})
	for range 100 {
		if response, err := readGreeting(t.Context(), served); err != nil || response != "beta." {
			t.Fatalf("unexpected response %q after the last update was applied (error: %v)", response, err)
		}
	}
	writes, _, err := s.Writes(offset)
	kubetest.Must(t, err)
	by := map[string]int{}
	for _, w := range writes {
		if !strings.HasSuffix(w.User, ":mallory:fairlead-agent") && w.Resource != "leases" {
			by[w.User+" "+w.Resource]++
		}
	}
	all := 0
	for _, n := range by {
		all += n
	}
	t.Logf("%d updates caused %d writes: %v", changes, all, by)
	if all > 2*changes {
		t.Errorf("%d updates caused %d writes, want at most two each: %v", changes, all, by)
	}
	s.deleteAndWait(l)
}

func mustMarshal(t *testing.T, v any) []byte {
	t.Helper()
	b, err := json.Marshal(v)
	kubetest.Must(t, err)
	return b
}
