package agent_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/test/framework/testkit"
	v1 "k8s.io/api/core/v1"
	eventsv1 "k8s.io/api/events/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func (w *testEnv) service(name string, change ...func(*v1.Service)) *v1.Service {
	s := &v1.Service{
		ObjectMeta: metav1.ObjectMeta{Namespace: w.namespace, Name: name, Annotations: map[string]string{}},
		Spec: v1.ServiceSpec{
			Type:  v1.ServiceTypeLoadBalancer,
			Ports: []v1.ServicePort{{Name: "http", Port: 80, TargetPort: intstr.FromInt32(8080)}},
		},
	}
	for _, c := range change {
		c(s)
	}
	return s
}

func (w *testEnv) create(name string, change ...func(*v1.Service)) *v1.Service {
	w.Helper()
	s := w.service(name, change...)
	w.must(w.tenant.api.Create(w.Context(), s))
	return s
}

func (w *testEnv) patch(name, merge string) {
	w.Helper()
	w.must(w.tenant.api.Patch(w.Context(), w.service(name), client.RawPatch(types.MergePatchType, []byte(merge))))
}

func (w *testEnv) delete(name string) {
	w.Helper()
	w.must(w.tenant.api.Delete(w.Context(), w.service(name)))
}

func (w *testEnv) get(ctx context.Context, name string) (*v1.Service, error) {
	s := w.service(name)
	return s, w.tenant.api.Get(ctx, client.ObjectKeyFromObject(s), s)
}

func (w *testEnv) lbKey(name string) types.NamespacedName {
	return types.NamespacedName{Namespace: w.hubNamespace, Name: hubname.For(types.NamespacedName{Namespace: w.namespace, Name: name})}
}

func (w *testEnv) loadBalancer(ctx context.Context, name string) (*clusterv1.LoadBalancer, error) {
	l := &clusterv1.LoadBalancer{}
	return l, w.hub.api.Get(ctx, w.lbKey(name), l)
}

func (w *testEnv) waitForPublished(name string) *v1.Service {
	w.Helper()
	return w.waitForService(name, "is published", func(s *v1.Service) error {
		if len(s.Status.LoadBalancer.Ingress) == 0 {
			return errors.New("no address")
		}
		return nil
	})
}

func (w *testEnv) waitForService(name, what string, f func(*v1.Service) error) *v1.Service {
	w.Helper()
	var s *v1.Service
	w.eventually("Service "+name+" that "+what, func(ctx context.Context) (err error) {
		if s, err = w.get(ctx, name); err != nil {
			return err
		}
		if err = f(s); err != nil {
			err = fmt.Errorf("%w; status %+v, finalizers %q", err, s.Status, s.Finalizers)
		}
		return err
	})
	return s
}

func (w *testEnv) waitForLoadBalancer(name, what string, f func(*clusterv1.LoadBalancer) error) *clusterv1.LoadBalancer {
	w.Helper()
	var l *clusterv1.LoadBalancer
	w.eventually("LoadBalancer of "+name+" that "+what, func(ctx context.Context) (err error) {
		if l, err = w.loadBalancer(ctx, name); err != nil {
			return err
		}
		return f(l)
	})
	return l
}

// waitForDeleted waits until neither the Service nor its LoadBalancer exists.
func (w *testEnv) waitForDeleted(name string) {
	w.Helper()
	w.eventually("Service "+name+" to be deleted", func(ctx context.Context) error {
		_, err := w.get(ctx, name)
		return absent(err)
	})
	w.waitForLBDeleted(name)
}

func (w *testEnv) waitForLBDeleted(name string) {
	w.Helper()
	w.eventually("LoadBalancer of "+name+" to be deleted", func(ctx context.Context) error {
		_, err := w.loadBalancer(ctx, name)
		return absent(err)
	})
}

func (w *testEnv) waitForLBTerminating(name string) {
	w.Helper()
	w.waitForLoadBalancer(name, "is being deleted", func(l *clusterv1.LoadBalancer) error {
		if l.DeletionTimestamp == nil {
			return errors.New("no deletionTimestamp")
		}
		return nil
	})
}

func absent(err error) error {
	if apierrors.IsNotFound(err) {
		return nil
	}
	return errors.Join(err, errors.New("the object still exists"))
}

// waitForReleased waits until the agent has removed its fields from a Service and deleted the
// LoadBalancer.
func (w *testEnv) waitForReleased(name string) {
	w.Helper()
	w.waitForService(name, "is released", func(s *v1.Service) error {
		if hasAgentFields(s) {
			return errors.New("cleanup is incomplete")
		}
		return nil
	})
	w.waitForLBDeleted(name)
}

// waitForReason waits for a condition and an event with the given reason, and returns the event's
// note.
func (w *testEnv) waitForReason(name, reason string) string {
	w.Helper()
	s := w.waitForCondition(name, reason)
	note := ""
	w.eventually("an event "+reason, func(ctx context.Context) error {
		for _, e := range w.events(ctx, s) {
			if e.Reason == reason {
				note = e.Note
				return nil
			}
		}
		return errors.New("none")
	})
	return note
}

// waitForCondition waits for the reason of the Programmed condition, but not for its event. An agent
// that stops or loses its Lease drops the events in its queue.
func (w *testEnv) waitForCondition(name, reason string) *v1.Service {
	w.Helper()
	return w.waitForService(name, "has reason "+reason, func(s *v1.Service) error {
		c := meta.FindStatusCondition(s.Status.Conditions, feedback.ConditionProgrammed)
		if c == nil || c.Reason != reason {
			return errors.New("unexpected condition")
		}
		return nil
	})
}

func (w *testEnv) events(ctx context.Context, s *v1.Service) []eventsv1.Event {
	list := &eventsv1.EventList{}
	if err := w.tenant.api.List(ctx, list, client.InNamespace(w.namespace)); err != nil {
		return nil
	}
	var out []eventsv1.Event
	for _, e := range list.Items {
		if e.Regarding.UID == s.UID {
			out = append(out, e)
		}
	}
	return out
}

// writeBarrier holds a read lock during each write request. Other clients can see the result of a
// write before the API server has logged it, so readers of the audit log take the write lock.
type writeBarrier struct {
	lock *sync.RWMutex
	next http.RoundTripper
}

func (b writeBarrier) RoundTrip(request *http.Request) (*http.Response, error) {
	if request.Method == http.MethodGet {
		return b.next.RoundTrip(request)
	}
	b.lock.RLock()
	defer b.lock.RUnlock()

	response, err := b.next.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return nil, err
	}
	response.Body = io.NopCloser(bytes.NewReader(body))
	return response, nil
}

// writeCounter tracks the agent's writes to both clusters.
type writeCounter struct {
	w           *testEnv
	hub, tenant int64
}

func (w *testEnv) countWrites() *writeCounter {
	w.Helper()
	t := &writeCounter{w: w}
	t.writes()
	return t
}

// writes returns the writes since the last call, except those to Leases.
func (t *writeCounter) writes() []testkit.Write {
	t.w.Helper()
	t.w.writing.Lock()
	defer t.w.writing.Unlock()

	var out []testkit.Write
	for _, side := range []struct {
		p      plane
		offset *int64
		user   string
	}{
		{t.w.hub, &t.hub, "system:serviceaccount:" + t.w.hubNamespace + ":fairlead-agent"},
		{t.w.tenant, &t.tenant, "system:serviceaccount:fairlead-system:fairlead-agent"},
	} {
		writes, next, err := side.p.Writes(*side.offset)
		t.w.must(err)
		*side.offset = next
		for _, x := range writes {
			if x.User == side.user && x.Resource != "leases" {
				out = append(out, x)
			}
		}
	}
	return out
}

func formatWrites(writes []testkit.Write) string {
	text := ""
	for _, x := range writes {
		text += fmt.Sprintf("\n%s %s %s %d", x.Verb, x.Resource, x.Name, x.StatusCode)
	}
	return text
}
