package fleet

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/test/framework/traffic"
	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
)

// terminationGrace is how long after its deletion a Pod may still serve new requests. It allows for
// the endpoint removal to reach every node.
const terminationGrace = 2 * time.Second

// PodTracker records a cluster's Pods and when each began terminating.
type PodTracker struct {
	cluster string
	stop    context.CancelFunc // stops the current watch

	mu   sync.Mutex
	pods map[string]trackedPod // by namespace/name
}

type trackedPod struct {
	labels    map[string]string
	deletedAt time.Time // when the Pod was first seen terminating; zero if it is running
}

// trackPods returns a PodTracker that watches a cluster until its stop function is called.
func trackPods(ctx context.Context, c *Cluster) (*PodTracker, error) {
	t := &PodTracker{cluster: c.Name(), stop: func() {}, pods: map[string]trackedPod{}}
	return t, t.watch(ctx, c)
}

// restart marks all known Pods as terminated and starts watching a recreated cluster.
func (t *PodTracker) restart(ctx context.Context, c *Cluster) error {
	t.stop()
	t.mu.Lock()
	for key, p := range t.pods {
		if p.deletedAt.IsZero() {
			p.deletedAt = time.Now()
			t.pods[key] = p
		}
	}
	t.mu.Unlock()
	return t.watch(ctx, c)
}

func (t *PodTracker) watch(ctx context.Context, c *Cluster) error {
	client, err := kubernetes.NewForConfig(c.RESTConfig())
	if err != nil {
		return fmt.Errorf("creating a client for cluster %s: %w", c.Name(), err)
	}
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	t.stop = stop
	factory := informers.NewSharedInformerFactory(client, 0)
	note := func(o any) {
		if last, ok := o.(cache.DeletedFinalStateUnknown); ok {
			o = last.Obj
		}
		p := o.(*v1.Pod)
		t.mu.Lock()
		defer t.mu.Unlock()
		key := p.Namespace + "/" + p.Name
		known := t.pods[key]
		known.labels = p.Labels
		if p.DeletionTimestamp != nil && known.deletedAt.IsZero() {
			known.deletedAt = time.Now()
		}
		t.pods[key] = known
	}
	registered, err := factory.Core().V1().Pods().Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{
		AddFunc:    note,
		UpdateFunc: func(_, o any) { note(o) },
		DeleteFunc: note,
	})
	if err != nil {
		stop()
		return fmt.Errorf("watching the Pods of %s: %w", c.Name(), err)
	}
	factory.Start(running.Done())
	if !cache.WaitForCacheSync(ctx.Done(), registered.HasSynced) {
		stop()
		return fmt.Errorf("watching the Pods of %s: %w", c.Name(), context.Cause(ctx))
	}
	return nil
}

// Allow returns a function for traffic.Service.Allow. It accepts responses only from this cluster's
// Pods with the given app label, and rejects Pods that have been terminating for longer than
// terminationGrace.
func (t *PodTracker) Allow(app string) func(traffic.Identity, time.Time) string {
	return t.AllowTerminating(app, terminationGrace)
}

// AllowTerminating is like Allow with a custom grace period. With externalTrafficPolicy Local, a
// node's last Pod keeps receiving requests while it terminates, until the node fails its health
// check.
func (t *PodTracker) AllowTerminating(app string, grace time.Duration) func(traffic.Identity, time.Time) string {
	return func(responder traffic.Identity, start time.Time) string {
		if responder.Cluster != t.cluster {
			return fmt.Sprintf("got a response from Pod %s of tenant %s, want tenant %s", responder.Pod, responder.Cluster, t.cluster)
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		p, known := t.pods[responder.Namespace+"/"+responder.Pod]
		switch {
		case !known:
			return fmt.Sprintf("got a response from Pod %s/%s, which does not exist in %s", responder.Namespace, responder.Pod, t.cluster)
		case p.labels["app"] != app:
			return fmt.Sprintf("got a response from Pod %s/%s, which lacks the label app=%s", responder.Namespace, responder.Pod, app)
		case !p.deletedAt.IsZero() && start.After(p.deletedAt.Add(grace)):
			return fmt.Sprintf("got a response from Pod %s/%s %s after it began terminating", responder.Namespace, responder.Pod, start.Sub(p.deletedAt).Round(time.Millisecond))
		}
		return ""
	}
}

// Running returns the sorted names of the non-terminating Pods with the given app label.
func (t *PodTracker) Running(app string) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	names := []string{}
	for key, p := range t.pods {
		if p.labels["app"] == app && p.deletedAt.IsZero() {
			_, name, _ := strings.Cut(key, "/")
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
