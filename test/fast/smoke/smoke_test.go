package smoke

import (
	"context"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// timeout allows for a machine that compiles the other tests at the same time.
const timeout = 3 * time.Minute

func TestServiceIsServedUntilItIsDeleted(t *testing.T) {
	f := kubetest.StartFleet(t, fleet.Options{Binary: kubetest.Build(t, "cmd/fairlead"), Tenants: 1})
	tenant := f.Tenants[0]
	kubetest.Must(t, f.ApplyExample(t.Context(), tenant.Cluster, "web.yaml"))

	var address netip.Addr
	poll.Eventually(t, timeout, "the Service gets an address", func(ctx context.Context) (err error) {
		address, err = tenant.ServiceAddress(ctx, "web")
		return err
	})
	kubetest.Must(t, f.CheckAllocated(t.Context(), tenant, address))

	routes := f.Routes(address, f.Network.Port(fleet.WebPort))
	for _, route := range routes {
		poll.Eventually(t, timeout, "a Pod answers through "+route.Name, func(ctx context.Context) error {
			_, err := tenant.Request(ctx, route, corev1.ProtocolTCP, "web")
			return err
		})
	}

	service, err := tenant.Service(t.Context(), "web")
	kubetest.Must(t, err)
	kubetest.Must(t, tenant.API.Delete(t.Context(), service))
	poll.Eventually(t, timeout, "the hub releases the address", func(ctx context.Context) error {
		if _, err := f.GetAddress(ctx, address); !apierrors.IsNotFound(err) {
			return fmt.Errorf("reading Address %s: got error %v, want NotFound", address, err)
		}
		return nil
	})
	for _, route := range routes {
		if _, err := route.Request(t.Context(), "/"); err == nil {
			t.Errorf("%s still serves the released address", route.Name)
		}
	}
}
