//go:build long

package agent_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/watchhealth"
	"fairlead.dev/fairlead/test/framework/poll"
	coordinationv1 "k8s.io/api/coordination/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// forbiddenResource answers all requests for a resource with status 403.
type forbiddenResource struct {
	resource string
	next     http.RoundTripper
}

func (f forbiddenResource) RoundTrip(r *http.Request) (*http.Response, error) {
	if !strings.HasSuffix(r.URL.Path, "/"+f.resource) {
		return f.next.RoundTrip(r)
	}
	response := httptest.NewRecorder()
	response.WriteHeader(http.StatusForbidden)
	return response.Result(), nil
}

func TestFailingWatchesAppearOnLease(t *testing.T) {
	w := newIngressEnv(t)
	w.stop()
	for _, resource := range []string{"ingressclasses", "gateways"} {
		w.agentTenant.Wrap(func(next http.RoundTripper) http.RoundTripper { return forbiddenResource{resource, next} })
	}
	w.start()

	poll.Eventually(t, 4*time.Minute, "the kinds on the Lease", func(ctx context.Context) error {
		lease := &coordinationv1.Lease{}
		if err := w.hub.api.Get(ctx, client.ObjectKey{Namespace: w.hubNamespace, Name: v1alpha1.AgentLease}, lease); err != nil {
			return err
		}
		if got := lease.Annotations[watchhealth.Annotation]; got != "Gateway,IngressClass" {
			return fmt.Errorf("got %q", got)
		}
		return nil
	})
}
