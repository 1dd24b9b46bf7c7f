//go:build long

package limits_test

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	"golang.org/x/sync/errgroup"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/json"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// waitForQuotaController waits until the ResourceQuota controller has discovered Fairlead's CRDs. A
// quota created before then is not evaluated again for five minutes.
func (h *hub) waitForQuotaController() {
	h.t.Helper()
	tries := 0
	poll.Eventually(h.t, waitTimeout, "a new ResourceQuota to track Fairlead resources", func(ctx context.Context) error {
		tries++
		q := &corev1.ResourceQuota{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "try-" + strconv.Itoa(tries)}}
		q.Spec.Hard = corev1.ResourceList{"count/targetgroups.fairlead.dev": resource.MustParse("1"), "count/loadbalancers.cluster.x-k8s.io": resource.MustParse("1")}
		if err := h.API.Create(ctx, q); err != nil {
			return err
		}
		within, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		return poll.Until(within, 20*time.Millisecond, "quota usage", func(ctx context.Context) error {
			if err := h.API.Get(ctx, client.ObjectKeyFromObject(q), q); err != nil {
				return err
			}
			if len(q.Status.Used) < 2 {
				return fmt.Errorf("got usage %v, want two resources", q.Status.Used)
			}
			return nil
		})
	})
}

// checkObjectQuota checks that the namespace's ResourceQuota limits how many objects a tenant
// creates.
func (s *fairnessFixture) checkObjectQuota() {
	s.t.Helper()
	quota := &corev1.ResourceQuota{}
	poll.Eventually(s.t, waitTimeout, "the ResourceQuota to report usage", func(ctx context.Context) error {
		if err := s.API.Get(ctx, client.ObjectKey{Namespace: "loud", Name: "fairlead"}, quota); err != nil {
			return err
		}
		if n := len(quota.Status.Used); n == 0 || n != len(quota.Spec.Hard) {
			return fmt.Errorf("got usage for %d resources, want %d", n, len(quota.Spec.Hard))
		}
		return nil
	})
	target := startTarget(s.t)
	c := kubetest.Client(s.t, kubetest.Config(s.t, s.noisyKubeconfig))
	for _, what := range []struct {
		tried, most int64
		make        func(i int) client.Object
	}{
		{200, 2*20 + 10, func(i int) client.Object { return loadBalancer("loud", "noise-"+strconv.Itoa(i), target) }},
		{200, 20 + 10 - 1, func(i int) client.Object { // One TargetGroup already exists.
			g := kubetest.NodeTargets("loud", target.Addr())
			g.Name = "noise-" + strconv.Itoa(i)
			return g
		}},
	} {
		var accepted, refused atomic.Int64
		all, ctx := errgroup.WithContext(s.t.Context())
		all.SetLimit(16)
		for i := range int(what.tried) {
			all.Go(func() error {
				switch err := c.Create(ctx, what.make(i)); {
				case err == nil:
					accepted.Add(1)
				case apierrors.IsForbidden(err) && strings.Contains(err.Error(), "exceeded quota"):
					refused.Add(1)
				default:
					return err
				}
				return nil
			})
		}
		kubetest.Must(s.t, all.Wait())
		if accepted.Load() != what.most || accepted.Load()+refused.Load() != what.tried {
			s.t.Errorf("creating %d %T: got %d accepted and %d rejected, want %d accepted", what.tried, what.make(0), accepted.Load(), refused.Load(), what.most)
		}
	}
}

// hugeGroup returns a TargetGroup with the maximum of 100 targets, plus the number given in more.
func hugeGroup(n, more int) *v1alpha1.TargetGroup {
	g := &v1alpha1.TargetGroup{}
	g.Namespace, g.Name = "loud", "noise-"+strconv.Itoa(n%20)
	g.Annotations = map[string]string{"noise": strings.Repeat("x", 240<<10)}
	for i := range 100 + more {
		t := v1alpha1.Target{Name: fmt.Sprintf("%0253d", i), UID: fmt.Sprintf("%032d%032d", i, n), Zone: strings.Repeat("z", 63)}
		for a := range 8 {
			t.Addresses = append(t.Addresses, fmt.Sprintf("fd00:1111:2222:3333:4444:5555:%04x:%04x", n%65536, 8*i+a))
		}
		g.Spec.Targets = append(g.Spec.Targets, t)
	}
	return g
}

// checkSizeLimits checks that the API server rejects oversized TargetGroups.
func (s *fairnessFixture) checkSizeLimits() {
	s.t.Helper()
	c := kubetest.Client(s.t, kubetest.Config(s.t, s.noisyKubeconfig))
	notes, body := hugeGroup(0, 0), hugeGroup(0, 0)
	notes.Annotations["more"] = strings.Repeat("x", 20<<10)
	body.Labels = map[string]string{"x": strings.Repeat("x", 4<<20)}
	for name, g := range map[string]*v1alpha1.TargetGroup{"too many targets": hugeGroup(0, 1), "more annotations": notes, "4 MiB": body} {
		g.Name = "large"
		err := c.Create(s.t.Context(), g)
		if !apierrors.IsInvalid(err) && !apierrors.IsRequestEntityTooLargeError(err) {
			s.t.Errorf("%s: got %v, want a size limit error", name, err)
		}
	}
}

// hugeWrite returns a patch that replaces all targets of a maximum-size TargetGroup.
func (s *fairnessFixture) hugeWrite(n int) (client.Object, string) {
	g := hugeGroup(n, 0)
	b, err := json.Marshal(map[string]any{"metadata": map[string]any{"annotations": g.Annotations}, "spec": g.Spec})
	if err != nil {
		panic(err) // Marshaling these types cannot fail.
	}
	g.Spec, g.Annotations = v1alpha1.TargetGroupSpec{}, nil
	return g, string(b)
}
