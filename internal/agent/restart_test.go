package agent_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// errWriteBlocked simulates an agent that crashed before a write.
var errWriteBlocked = errors.New("write budget for this Service is exhausted")

// writeBudget simulates an agent crash by blocking a Service's writes, to both the hub and the
// tenant cluster, after a limit. Each Service has its own limit, so one run covers many crash
// points.
type writeBudget struct {
	mu      sync.Mutex
	objects map[string][]string // object names by Service name
	n       map[string]int
	blocked map[string]bool // whether a write for the Service was blocked
}

func (c *writeBudget) wrap(cfg *rest.Config) *rest.Config {
	cfg = rest.CopyConfig(cfg)
	cfg.Wrap(func(rt http.RoundTripper) http.RoundTripper { return budgetTransport{c, rt} })
	return cfg
}

// allow permits n more writes for a Service. Services without a budget are unlimited.
func (c *writeBudget) allow(w *testEnv, name string, n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.objects[name] = []string{name, w.lbKey(name).Name}
	c.n[name] = n
}

func (c *writeBudget) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.objects)
	clear(c.blocked)
}

func (c *writeBudget) isBlocked(name string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.blocked[name]
}

func (c *writeBudget) take(path string, body []byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, objects := range c.objects {
		if !slices.ContainsFunc(objects, func(o string) bool { return strings.Contains(path, "/"+o) || bytes.Contains(body, []byte(o)) }) {
			continue
		}
		if c.n[name] == 0 {
			c.blocked[name] = true
			return false
		}
		c.n[name]--
	}
	return true
}

type budgetTransport struct {
	*writeBudget
	next http.RoundTripper
}

func (c budgetTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method == http.MethodGet || strings.Contains(r.URL.Path, "/leases") {
		return c.next.RoundTrip(r)
	}
	var body []byte
	if r.Body != nil {
		var err error
		if body, err = io.ReadAll(r.Body); err != nil {
			return nil, err
		}
		if err := r.Body.Close(); err != nil {
			return nil, err
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
	}
	if !c.take(r.URL.Path, body) {
		return nil, errWriteBlocked
	}
	return c.next.RoundTrip(r)
}

// event is a change in a Service's lifecycle, with a check of the expected final state.
type event struct {
	do  func(w *testEnv, name string)
	end func(ctx context.Context, w *testEnv, name string) error
}

const newAddressPrefix = "198.51.200."

var events = map[string]event{
	"comes": {func(w *testEnv, name string) { w.create(name) }, checkServed},
	"ports": {func(w *testEnv, name string) { w.patch(name, port81) }, checkServed},
	"class": {func(w *testEnv, name string) {
		w.patch(name, `{"metadata":{"annotations":{"fairlead.dev/class":"gold"}}}`)
	}, checkServed},
	"type":   {func(w *testEnv, name string) { w.patch(name, `{"spec":{"type":"ClusterIP"}}`) }, checkReleased},
	"delete": {func(w *testEnv, name string) { w.delete(name) }, checkDeleted},
	"address": {func(w *testEnv, name string) {
		l, err := w.loadBalancer(w.Context(), name)
		w.must(err)
		w.manager.set(func(m *fakeManager) { m.next++; m.allocated[l.UID] = fmt.Sprint(newAddressPrefix, m.next%250) })
	}, checkServedAtNewAddress},
}

// For each kind of change to a Service, this test simulates an agent crash before each write, and
// checks that the restarted agent reaches the expected state.
func TestRestartBetweenAnyTwoWrites(t *testing.T) {
	const limit = 6 // the agent is interrupted after 0 to limit-1 writes; one extra Service is never interrupted
	w := newTestEnv(t)
	w.createServiceClass("gold")
	c := &writeBudget{objects: map[string][]string{}, n: map[string]int{}, blocked: map[string]bool{}}
	w.stop()
	w.agentHub, w.agentTenant = c.wrap(w.agentHub), c.wrap(w.agentTenant)
	w.start()
	all := map[string]string{} // maps each Service name to the change that the test makes to that Service
	prepare := func(which string) {
		for n := range limit + 1 {
			name := fmt.Sprintf("%s-%d-service", which, n)
			all[name] = which
			if which != "comes" {
				w.create(name)
			}
		}
	}
	// interrupt makes each named change to several Services, blocks the agent after a different
	// number of writes for each Service, and then restarts the agent.
	interrupt := func(which ...string) {
		for _, which := range which {
			for n := range limit + 1 {
				name := fmt.Sprintf("%s-%d-service", which, n)
				if n < limit {
					c.allow(w, name, n)
				}
				events[which].do(w, name)
			}
		}
		uninterrupted := map[string]int{}
		for _, which := range which {
			for n := range limit + 1 {
				name := fmt.Sprintf("%s-%d-service", which, n)
				w.eventually(name+" to converge or exhaust its write budget", func(ctx context.Context) error {
					if c.isBlocked(name) {
						return nil
					}
					return events[which].end(ctx, w, name)
				})
				if !c.isBlocked(name) {
					uninterrupted[which]++
				}
			}
			if t.Logf("%s: %d of %d Services converged without interruption", which, uninterrupted[which], limit+1); uninterrupted[which] > limit {
				t.Errorf("%s: no Service was interrupted", which)
			}
		}
		w.stop()
		c.reset()
		w.start()
		for name, which := range all {
			if _, begun := uninterrupted[which]; !begun {
				continue
			}
			w.eventually(name+" to converge", func(ctx context.Context) error { return events[which].end(ctx, w, name) })
		}
	}
	prepare("comes")
	interrupt("comes")
	for _, which := range slices.Sorted(maps.Keys(events)) {
		if which != "comes" {
			prepare(which)
		}
	}
	for name, which := range all {
		if which != "comes" {
			w.eventually(name+" to be served", func(ctx context.Context) error { return checkServed(ctx, w, name) })
		}
	}
	interrupt("ports", "class", "type", "delete", "address")

	// The hub must have no leaked objects.
	list := &clusterv1.LoadBalancerList{}
	w.must(w.hub.api.List(t.Context(), list, client.InNamespace(w.hubNamespace)))
	for _, l := range list.Items {
		key, ok := hubname.ServiceOf(&l)
		if !ok || all[key.Name] == "type" || all[key.Name] == "delete" {
			t.Errorf("leaked LoadBalancer %s of Service %s", l.Name, key)
		}
	}
	groups := &v1alpha1.TargetGroupList{}
	w.must(w.hub.api.List(t.Context(), groups, client.InNamespace(w.hubNamespace)))
	if len(groups.Items) != 1 {
		t.Errorf("got %d TargetGroups, want only the one for Nodes", len(groups.Items))
	}
	for name, which := range all {
		if which != "delete" {
			w.delete(name)
		}
	}
	for name := range all {
		w.waitForDeleted(name)
	}
}

// checkServed returns an error unless the Service and its LoadBalancer are in sync and programmed.
func checkServed(ctx context.Context, w *testEnv, name string) error {
	s, err := w.get(ctx, name)
	if err != nil {
		return err
	}
	l, err := w.loadBalancer(ctx, name)
	if err != nil {
		return err
	}
	in := s.Status.LoadBalancer.Ingress
	switch condition := meta.FindStatusCondition(s.Status.Conditions, feedback.ConditionProgrammed); {
	case l.DeletionTimestamp != nil || !serviceclaim.CreatedFrom(l, s) || l.Annotations[v1alpha1.AnnotationClass] != s.Annotations[v1alpha1.AnnotationClass]:
		return errors.New("the LoadBalancer is stale")
	case l.Spec.Ports[0].Port != s.Spec.Ports[0].Port || l.Spec.Ports[0].TargetPort != s.Spec.Ports[0].NodePort:
		return fmt.Errorf("the LoadBalancer has the ports %+v", l.Spec.Ports)
	case len(in) != 1 || len(l.Status.Addresses) != 1 || in[0].IP != l.Status.Addresses[0].Value || in[0].Ports[0].Port != s.Spec.Ports[0].Port:
		return fmt.Errorf("the Service shows %+v, the LoadBalancer has %+v", in, l.Status.Addresses)
	case !serviceclaim.IsClaimed(s, serviceclaim.InStatus) || len(s.Finalizers) != 1:
		return fmt.Errorf("the Service has the finalizers %q", s.Finalizers)
	case condition == nil || condition.Reason != clusterv1.ReasonProgrammed:
		return fmt.Errorf("got condition %+v", condition)
	}
	return nil
}

func checkServedAtNewAddress(ctx context.Context, w *testEnv, name string) error {
	s, err := w.get(ctx, name)
	if err != nil {
		return err
	}
	if in := s.Status.LoadBalancer.Ingress; len(in) != 1 || !strings.HasPrefix(in[0].IP, newAddressPrefix) {
		return fmt.Errorf("the Service shows %+v", in)
	}
	return checkServed(ctx, w, name)
}

func checkReleased(ctx context.Context, w *testEnv, name string) error {
	s, err := w.get(ctx, name)
	if err != nil {
		return err
	}
	if hasAgentFields(s) {
		return fmt.Errorf("cleanup is incomplete: %+v, %+v", s.ObjectMeta, s.Status)
	}
	_, err = w.loadBalancer(ctx, name)
	return absent(err)
}

func checkDeleted(ctx context.Context, w *testEnv, name string) error {
	if _, err := w.get(ctx, name); absent(err) != nil {
		return errors.New("the Service still exists")
	}
	_, err := w.loadBalancer(ctx, name)
	return absent(err)
}

// hasAgentFields reports whether s still has any field that the agent writes.
func hasAgentFields(s *v1.Service) bool {
	return len(s.Finalizers) > 0 || len(s.Status.LoadBalancer.Ingress) > 0 || len(s.Status.Conditions) > 0 || serviceclaim.HasOwnerAnnotation(s) || s.Annotations[v1alpha1.AnnotationPublishedAddresses] != ""
}
