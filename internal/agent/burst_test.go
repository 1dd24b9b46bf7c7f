package agent_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Creating 200 Services at once takes four writes each. A later Node change takes one write in
// total.
func TestBurstWriteCount(t *testing.T) {
	const services, creators = 200, 16
	w := newTestEnv(t)
	w.addNode("n1", "10.0.0.1")
	w.addNode("n2", "10.0.0.2") // A second Node is needed because the agent does not drain the last Node, even if the autoscaler taints it.
	w.waitForNodes("n1/10.0.0.1/Serving", "n2/10.0.0.2/Serving")
	count := w.countWrites()
	began := time.Now()
	numbers := make(chan int)
	var all sync.WaitGroup
	for range creators {
		all.Go(func() {
			for i := range numbers {
				if err := w.tenant.api.Create(t.Context(), w.service(fmt.Sprintf("web-%04d", i))); err != nil {
					t.Error(err)
				}
			}
		})
	}
	for i := range services {
		numbers <- i
	}
	close(numbers)
	all.Wait()
	created := time.Since(began)
	w.eventually("all Services to be published", func(ctx context.Context) error {
		list := &v1.ServiceList{}
		if err := w.tenant.api.List(ctx, list, client.InNamespace(w.namespace)); err != nil {
			return err
		}
		waiting := services
		for i := range list.Items {
			s := &list.Items[i]
			if len(s.Status.LoadBalancer.Ingress) > 0 && meta.IsStatusConditionTrue(s.Status.Conditions, feedback.ConditionProgrammed) && serviceclaim.IsClaimed(s, serviceclaim.InStatus) {
				waiting--
			}
		}
		if waiting > 0 {
			return fmt.Errorf("%d of %d Services are pending", waiting, services)
		}
		return nil
	})
	t.Logf("%d Services created in %s, published after %s", services, created.Round(time.Millisecond), time.Since(began).Round(time.Millisecond))
	events, rest := 0, map[string]int{}
	w.eventually("all events", func(context.Context) error {
		for _, x := range count.writes() {
			if x.Resource == "events" {
				events++
				continue
			}
			rest[x.Verb+" "+x.Resource]++
		}
		if events < services {
			return errors.New("some events are missing")
		}
		return nil
	})
	sum := events
	for what, n := range rest {
		sum += n
		t.Logf("%d × %s", n, what)
	}
	// Allow a second status write per Service, because the agent first reports Pending if allocation
	// is slow.
	if statuses := rest["patch services/status"]; sum-statuses > 3*services || statuses > 2*services {
		t.Errorf("too many writes: got %d for %d Services", sum, services)
	}
	w.patchNode("n1", "", `{"spec":{"taints":[{"key":"ToBeDeletedByClusterAutoscaler","effect":"NoSchedule"}]}}`)
	w.waitForNodes("n1/10.0.0.1/Draining", "n2/10.0.0.2/Serving")
	w.create("last")
	w.waitForPublished("last")
	for _, x := range count.writes() {
		if x.Name != w.nodeGroup() && x.Name != "last" && x.Name != w.lbKey("last").Name && x.Resource != "events" {
			t.Errorf("unexpected write after a Node change: %s %s %s", x.Verb, x.Resource, x.Name)
		}
	}
}
