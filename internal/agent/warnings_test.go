package agent_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func (w *testEnv) expectNote(name, reason string, parts ...string) {
	w.Helper()
	note := w.waitForReason(name, reason)
	for _, part := range parts {
		if !strings.Contains(note, part) {
			w.Errorf("got event %q, want it to contain %q", note, part)
		}
	}
}

func (w *testEnv) createProxyClass(name string) *v1alpha1.LoadBalancerClass {
	w.Helper()
	c := &v1alpha1.LoadBalancerClass{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: v1alpha1.LoadBalancerClassSpec{Proxy: &v1alpha1.ClassProxy{Pool: "edge"}}}
	w.createInHub(c)
	return c
}

func jsonMerge(text string) client.Patch { return client.RawPatch(types.MergePatchType, []byte(text)) }

func TestIgnoredRequestsAreReported(t *testing.T) {
	w := newTestEnv(t)
	w.create("web", annotate("example.com/team", "shop"), annotate("metallb.io/ip-allocated-from-pool", "old"))
	w.waitForReason("web", clusterv1.ReasonProgrammed)
	w.patch("web", `{"spec":{"externalIPs":["192.0.2.9"]},"metadata":{"annotations":{
		"metallb.io/loadBalancerIPs":"192.0.2.8","fairlead.dev/address-pools":"scarce","service.beta.kubernetes.io/aws-load-balancer-proxy-protocol":"*"}}}`)
	w.expectNote("web", "SettingIgnored", "fairlead.dev/address-pools", "aws-load-balancer-proxy-protocol", "spec.externalIPs", "metallb.io/loadBalancerIPs")
}

func TestSourceNATIsReported(t *testing.T) {
	w := newTestEnv(t)
	c := w.createProxyClass("nat")
	w.create("sticky", class("fairlead.dev/nat"), func(s *v1.Service) { s.Spec.SessionAffinity = v1.ServiceAffinityClientIP })
	w.create("local", class("fairlead.dev/nat"), func(s *v1.Service) { s.Spec.ExternalTrafficPolicy = v1.ServiceExternalTrafficPolicyLocal })
	w.expectNote("sticky", "SourceNAT", "spec.sessionAffinity", v1alpha1.AnnotationTargetType)
	w.expectNote("local", "SourceNAT", "spec.externalTrafficPolicy", v1alpha1.AnnotationProxyProtocol)
	w.patch("local", `{"metadata":{"annotations":{"fairlead.dev/proxy-protocol":"V2"}}}`)
	w.waitForReason("local", clusterv1.ReasonProgrammed)
	w.must(w.hub.api.Patch(t.Context(), c, jsonMerge(`{"spec":{"proxy":{"sourceIP":"Preserve"}}}`)))
	w.waitForReason("sticky", clusterv1.ReasonProgrammed)
}

func TestInternalServiceIsNeverPublic(t *testing.T) {
	w := newTestEnv(t)
	w.createProxyClass("private")
	w.create("new", annotate("service.beta.kubernetes.io/aws-load-balancer-scheme", "internal"))
	w.waitForReason("new", "NoInternalClass")
	if _, err := w.loadBalancer(t.Context(), "new"); absent(err) != nil {
		t.Errorf("got error %v, want no LoadBalancer", err)
	}

	w.create("later", class("fairlead.dev/edge"))
	w.waitForPublished("later")
	w.patch("later", `{"metadata":{"annotations":{"networking.gke.io/load-balancer-type":"Internal"}}}`)
	w.waitForReason("later", "NoInternalClass")
	s, err := w.get(t.Context(), "later")
	w.must(err)
	l, err := w.loadBalancer(t.Context(), "later")
	w.must(err)
	if len(s.Status.LoadBalancer.Ingress) > 0 || len(l.Spec.Ports) > 0 {
		t.Errorf("got ingress %v and ports %v, want neither", s.Status.LoadBalancer.Ingress, l.Spec.Ports)
	}

	w.patchTenant(`{"spec":{"internalClass":"private"}}`)
	w.expectClass("new", "private")
	w.expectClass("later", "private")

	// Existing Services keep their class when the Tenant changes.
	w.stop()
	w.patchTenant(`{"spec":{"internalClass":null}}`)
	w.start()
	w.patch("new", port81)
	w.waitForLoadBalancer("new", "has port 81", hasPort81)
	w.expectClass("new", "private")
}

func TestCompetingWriterIsReported(t *testing.T) {
	w := newTestEnv(t)
	const rival = client.FieldOwner("rival")
	for name, revert := range map[string]func(context.Context, *v1.Service) error{
		"annotation": func(ctx context.Context, s *v1.Service) error {
			return w.tenant.api.Patch(ctx, s, jsonMerge(`{"metadata":{"annotations":null}}`), rival)
		},
		"status": func(ctx context.Context, s *v1.Service) error {
			return w.tenant.api.Status().Patch(ctx, s, jsonMerge(`{"status":{"loadBalancer":{"ingress":[{"ip":"203.0.113.1"}]}}}`), rival)
		},
	} {
		w.must(w.tenant.api.Create(t.Context(), w.service(name), rival))
		w.waitForPublished(name)
		w.eventually("a conflict over the "+name, func(ctx context.Context) error {
			s := w.service(name)
			if err := revert(ctx, s); err != nil {
				return err
			}
			if c := s.Status.Conditions; len(c) == 0 || c[0].Reason != "FieldConflict" {
				return fmt.Errorf("got conditions %v", c)
			}
			return nil
		})
		w.expectNote(name, "FieldConflict", string(rival))
		s, err := w.get(t.Context(), name)
		w.must(err)
		for _, e := range w.events(t.Context(), s) {
			if e.Reason == "AddressChanged" {
				t.Errorf("unexpected event %q", e.Note)
			}
		}
	}
}
