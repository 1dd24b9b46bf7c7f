package agent_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// newCloudEnv returns a testEnv whose agent leaves Services without a class to a cloud controller.
func newCloudEnv(t *testing.T) *testEnv {
	w := newTestEnv(t)
	w.stop()
	w.filter.Unclassed = false
	w.start()
	return w
}

func fronted(s *v1.Service) { s.Annotations[v1alpha1.AnnotationExposeLoadBalancer] = "true" }

func (w *testEnv) setCloudIngress(name, ingress string) {
	w.Helper()
	p := client.RawPatch(types.MergePatchType, []byte(`{"status":{"loadBalancer":{"ingress":`+ingress+`}}}`))
	w.must(w.tenant.api.Status().Patch(w.Context(), w.service(name), p))
}

// waitForBackend waits until the Service's TargetGroup has exactly the given addresses.
func (w *testEnv) waitForBackend(name string, want ...string) *v1alpha1.TargetGroup {
	w.Helper()
	g := &v1alpha1.TargetGroup{}
	w.eventually(fmt.Sprintf("TargetGroup of %s with %q", name, want), func(ctx context.Context) error {
		if err := w.hub.api.Get(ctx, w.lbKey(name), g); err != nil {
			return err
		}
		var got []string
		for _, x := range g.Spec.Targets {
			got = append(got, x.Addresses...)
		}
		if !slices.Equal(got, want) || g.Labels[v1alpha1.LabelTargets] != g.Name {
			return fmt.Errorf("got addresses %q and labels %v", got, g.Labels)
		}
		return nil
	})
	return g
}

func (w *testEnv) waitForBackendDeleted(name string) {
	w.Helper()
	w.eventually("TargetGroup of "+name+" to be deleted", func(ctx context.Context) error {
		return absent(w.hub.api.Get(ctx, w.lbKey(name), &v1alpha1.TargetGroup{}))
	})
}

func TestExposeCloudLoadBalancer(t *testing.T) {
	w := newCloudEnv(t)
	w.create("quiet")
	s := w.create("web", fronted, func(s *v1.Service) { s.Finalizers = []string{serviceclaim.Finalizer} }) // the cloud controller's finalizer
	w.waitForBackend("web")
	if note := w.waitForService("web", "waits for the cloud", func(s *v1.Service) error {
		if len(s.Status.Conditions) == 0 || s.Status.Conditions[0].Reason != feedback.ReasonNoBackend || s.Status.Conditions[0].Status != metav1.ConditionFalse {
			return errors.New("unexpected condition")
		}
		return nil
	}).Status.Conditions[0].Message; !strings.Contains(note, "has no address yet") {
		t.Errorf("unexpected condition message %q", note)
	}
	w.setCloudIngress("web", `[{"ip":"10.9.0.1","ports":[{"port":80,"protocol":"TCP"}]}]`)
	w.waitForBackend("web", "10.9.0.1")
	address := w.waitForAddressAnnotation("web")
	if note := w.waitForReason("web", clusterv1.ReasonProgrammed); !strings.Contains(note, address) {
		t.Errorf("unexpected event note %q", note)
	}
	l, err := w.loadBalancer(t.Context(), "web")
	w.must(err)
	if l.Spec.Ports[0].TargetPort != 80 || l.Spec.Selector.MatchLabels[v1alpha1.LabelTargets] != l.Name {
		t.Errorf("LoadBalancer %+v", l.Spec)
	}
	// The target changes when the cloud load balancer switches from an IP to a hostname.
	w.setCloudIngress("web", `[{"hostname":"lb-1.example.com"}]`)
	w.waitForBackend("web", "lb-1.example.com")
	// The agent reverts manual changes to the TargetGroup.
	g := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: w.hubNamespace, Name: l.Name}}
	w.must(w.hub.api.Patch(t.Context(), g, client.RawPatch(types.MergePatchType, []byte(`{"metadata":{"labels":null},"spec":{"targets":[]}}`))))
	w.waitForBackend("web", "lb-1.example.com")
	w.must(w.hub.api.Delete(t.Context(), g))
	w.waitForBackend("web", "lb-1.example.com")
	count := w.countWrites()
	now, err := w.get(t.Context(), "web")
	w.must(err)
	if in := now.Status.LoadBalancer.Ingress; len(in) != 1 || in[0].Hostname != "lb-1.example.com" || !slices.Contains(now.Finalizers, serviceclaim.Finalizer) || now.UID != s.UID {
		t.Errorf("the cloud controller's fields were modified: %+v, %q", in, now.Finalizers)
	}
	// When the cloud controller removes the Service's ingress IP, the agent removes the target for
	// that IP.
	w.setCloudIngress("web", `null`)
	w.waitForBackend("web")
	w.waitForService("web", "reports NoBackend", func(s *v1.Service) error {
		if s.Status.Conditions[0].Reason != feedback.ReasonNoBackend {
			return errors.New("unexpected condition")
		}
		return nil
	})
	if got := count.writes(); len(got) > 3 {
		t.Errorf("unexpected number of writes (%d):%s", len(got), formatWrites(got))
	}
	w.setCloudIngress("web", `[{"ip":"10.9.0.2"}]`)
	w.waitForBackend("web", "10.9.0.2")
	// When the Service opts out of Fairlead, the cloud controller's finalizer and status must remain.
	w.patch("web", `{"metadata":{"annotations":{"fairlead.dev/expose-loadbalancer":null}}}`)
	w.waitForLBDeleted("web")
	w.waitForBackendDeleted("web")
	w.waitForCloudOnly("web")
	if s, err := w.get(t.Context(), "quiet"); err != nil || len(s.Finalizers)+len(s.Annotations)+len(s.Status.Conditions) > 0 {
		t.Errorf("Service without the annotation was modified: %v, %+v", err, s)
	}
	// On deletion, the agent removes only its own finalizer.
	w.patch("web", `{"metadata":{"annotations":{"fairlead.dev/expose-loadbalancer":"true"}}}`)
	w.waitForAddressAnnotation("web")
	w.delete("web")
	w.waitForBackendDeleted("web")
	w.waitForLBDeleted("web")
	w.waitForCloudOnly("web")
	w.patch("web", `{"metadata":{"labels":{"the-cloud":"at-it"}}}`)
	w.stop()
	w.start() // a restarted agent must also keep the cloud controller's finalizer
	w.patch("web", `{"metadata":{"labels":{"the-cloud":"at-it-still"}}}`)
	w.flushAgent("later")
	w.waitForCloudOnly("web")
	w.patch("web", `{"metadata":{"finalizers":null}}`)
	w.waitForDeleted("web")
}

// waitForCloudOnly waits until a Service has the cloud controller's finalizer and address, and none
// of the agent's fields.
func (w *testEnv) waitForCloudOnly(name string) {
	w.Helper()
	w.waitForService(name, "has only the cloud controller's fields", func(s *v1.Service) error {
		if !slices.Equal(s.Finalizers, []string{serviceclaim.Finalizer}) || serviceclaim.HasOwnerAnnotation(s) || s.Annotations[v1alpha1.AnnotationPublishedAddresses] != "" || len(s.Status.Conditions) > 0 || len(s.Status.LoadBalancer.Ingress) != 1 {
			return fmt.Errorf("annotations %v", s.Annotations)
		}
		return nil
	})
}

// If a user removes the agent's finalizer, the agent restores it and never removes the cloud
// controller's finalizer.
func TestAgentKeepsCloudFinalizer(t *testing.T) {
	w := newCloudEnv(t)
	clouds := func(s *v1.Service) { s.Finalizers = []string{serviceclaim.Finalizer} }
	const byHand = `{"metadata":{"finalizers":["` + serviceclaim.Finalizer + `"]}}`
	w.create("waits", fronted, clouds)
	w.create("web", fronted, clouds)
	w.setCloudIngress("web", `[{"ip":"10.9.0.1"}]`)
	w.waitForAddressAnnotation("web")
	w.waitForService("waits", "is claimed by the agent", func(s *v1.Service) error {
		if !serviceclaim.HasCondition(s) || !serviceclaim.IsClaimed(s, serviceclaim.InAnnotation) {
			return errors.New("not claimed yet")
		}
		return nil
	})
	for _, name := range []string{"waits", "web"} {
		w.patch(name, byHand)
		w.waitForService(name, "has both finalizers", func(s *v1.Service) error {
			if !slices.Contains(s.Finalizers, serviceclaim.OwnFinalizer) || !slices.Contains(s.Finalizers, serviceclaim.Finalizer) {
				return fmt.Errorf("got finalizers %q", s.Finalizers)
			}
			return nil
		})
	}
	w.manager.set(func(m *fakeManager) { m.keepFinalizers = true })
	w.delete("web")
	w.waitForLBTerminating("web")
	w.patch("web", byHand)
	w.manager.set(func(m *fakeManager) { m.keepFinalizers = false })
	w.waitForLBDeleted("web")
	w.waitForCloudOnly("web")
	for _, name := range []string{"waits", "web"} { // the cloud controller removes its finalizer
		w.patch(name, `{"metadata":{"finalizers":null}}`)
	}
	w.waitForDeleted("web")
}

// flushAgent creates and deletes a Service to ensure that the agent has processed earlier changes.
func (w *testEnv) flushAgent(name string) {
	w.Helper()
	w.create(name, fronted)
	w.setCloudIngress(name, `[{"ip":"10.9.0.99"}]`)
	w.waitForAddressAnnotation(name)
	w.delete(name)
	w.waitForDeleted(name)
}

// An unrelated LoadBalancer in the hub has the name that the agent would use for this Service. When
// the Service stops using Fairlead, the agent must still leave the cloud controller's finalizer and
// status in place.
func TestNameConflictKeepsCloudFields(t *testing.T) {
	w := newCloudEnv(t)
	theirs := &clusterv1.LoadBalancer{ObjectMeta: metav1.ObjectMeta{Namespace: w.hubNamespace, Name: w.lbKey("web").Name}}
	w.must(w.hub.api.Create(t.Context(), theirs))
	w.create("web", fronted, func(s *v1.Service) { s.Finalizers = []string{serviceclaim.Finalizer} }) // the cloud controller's finalizer
	w.setCloudIngress("web", `[{"ip":"10.9.0.1"}]`)
	w.waitForReason("web", feedback.ReasonNameConflict)
	w.patch("web", `{"metadata":{"annotations":{"fairlead.dev/expose-loadbalancer":null}}}`)
	w.waitForService("web", "has no conditions", func(s *v1.Service) error {
		if len(s.Status.Conditions) > 0 {
			return errors.New("a condition remains")
		}
		return nil
	})
	w.flushAgent("later")
	w.waitForCloudOnly("web")
	w.must(w.hub.api.Delete(t.Context(), theirs))
	w.patch("web", `{"metadata":{"finalizers":null}}`)
}

// If the cloud load balancer's address disappears from a Service while the agent is down, the
// address remains a target, because a restore from backup may have cleared the Service's status.
func TestMissingBackendIsRetained(t *testing.T) {
	w := newCloudEnv(t)
	w.create("web", fronted)
	w.setCloudIngress("web", `[{"ip":"10.9.0.1"}]`)
	w.waitForAddressAnnotation("web")
	w.stop()
	w.setCloudIngress("web", `null`)
	w.start()
	if note := w.waitForReason("web", feedback.ReasonBackendMissing); !strings.Contains(note, "10.9.0.1") {
		t.Errorf("unexpected event note %q", note)
	}
	g := w.waitForBackend("web", "10.9.0.1")
	until, err := time.Parse(time.RFC3339, g.Annotations[v1alpha1.AnnotationRetainUntil])
	if lasts := time.Until(until); err != nil || lasts < 23*time.Hour || lasts > 25*time.Hour {
		t.Errorf("retained for %s (error %v), want about 24h", lasts, err)
	}
	w.setCloudIngress("web", `[{"ip":"10.9.0.1"}]`)
	w.eventually("retention to end", func(ctx context.Context) error {
		if g := w.waitForBackend("web", "10.9.0.1"); g.Annotations[v1alpha1.AnnotationRetainUntil] != "" {
			return errors.New("still retained")
		}
		return nil
	})
	w.waitForReason("web", clusterv1.ReasonProgrammed)
	w.stop()
	w.setCloudIngress("web", `null`)
	w.start()
	w.waitForReason("web", feedback.ReasonBackendMissing)
	w.setRetainUntil(&v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: g.Namespace, Name: g.Name}}, time.Now())
	w.waitForBackend("web")
}

// The agent does not overwrite an unrelated TargetGroup, and never targets the LoadBalancer's own
// address.
func TestBackendAvoidsConflictsAndLoops(t *testing.T) {
	w := newCloudEnv(t)
	theirs := &v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: w.hubNamespace, Name: w.lbKey("web").Name}}
	w.must(w.hub.api.Create(t.Context(), theirs))
	w.create("web", fronted)
	if note := w.waitForReason("web", feedback.ReasonNameConflict); !strings.Contains(note, theirs.Name) {
		t.Errorf("unexpected event note %q", note)
	}
	w.must(w.hub.api.Delete(t.Context(), theirs))
	w.patch("web", `{"metadata":{"labels":{"again":"1"}}}`)
	w.setCloudIngress("web", `[{"ip":"10.9.0.1"}]`)
	address := w.waitForAddressAnnotation("web")
	w.setCloudIngress("web", fmt.Sprintf(`[{"ip":%q},{"ip":"10.9.0.1"}]`, address))
	w.patch("web", `{"metadata":{"labels":{"again":"2"}}}`)
	w.setCloudIngress("web", fmt.Sprintf(`[{"ip":%q},{"ip":"10.9.0.2"}]`, address))
	w.waitForBackend("web", "10.9.0.2")
}

func TestPreviousClustersLoadBalancerStaysTargetUntilPodsAreReady(t *testing.T) {
	w := newCloudEnv(t)
	w.create("web", fronted)
	w.setCloudIngress("web", `[{"ip":"10.9.0.1"}]`)
	g := w.waitForBackend("web", "10.9.0.1")
	w.waitForAddressAnnotation("web")

	w.stop()
	l, err := w.loadBalancer(t.Context(), "web")
	w.must(err)
	for _, o := range []client.Object{l, g} {
		w.must(w.hub.api.Patch(t.Context(), o, jsonMerge(`{"metadata":{"annotations":{"fairlead.dev/cluster-id":"previous"}}}`)))
	}
	w.setCloudIngress("web", `[{"ip":"10.9.0.2"}]`)
	w.start()

	w.waitForService("web", "waits for its Pods", func(s *v1.Service) error {
		isWaiting := func(c metav1.Condition) bool { return c.Reason == feedback.ReasonServedByPreviousCluster }
		if !slices.ContainsFunc(s.Status.Conditions, isWaiting) {
			return fmt.Errorf("got the conditions %+v", s.Status.Conditions)
		}
		return nil
	})
	w.waitForBackend("web", "10.9.0.1")

	w.must(w.tenant.api.Create(t.Context(), &discoveryv1.EndpointSlice{
		ObjectMeta:  metav1.ObjectMeta{Namespace: w.namespace, Name: "web", Labels: map[string]string{discoveryv1.LabelServiceName: "web"}},
		AddressType: discoveryv1.AddressTypeIPv4,
		Endpoints:   []discoveryv1.Endpoint{{Addresses: []string{"10.244.0.5"}}},
	}))
	w.waitForBackend("web", "10.9.0.2")
}
