//go:build long

package features

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/agent/source/service"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/poll"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// TestLargestService serves a Service with the most ports and source ranges that Fairlead supports.
func TestLargestService(t *testing.T) {
	for _, dataplane := range []string{"builtin", "nftables"} {
		t.Run(dataplane, func(t *testing.T) { runLargestService(t, dataplane) })
	}
}

func runLargestService(t *testing.T, dataplane string) {
	const firstPort, ports, ranges, timeout = 2000, 1000, 2000, 2 * time.Minute
	f := kubetest.StartFleet(t, fleet.Options{Binary: kubetest.Build(t, "cmd/fairlead"), Dataplane: dataplane, Namespaces: true, Tenants: 1})
	tenant := f.Tenants[0]
	kubetest.Must(t, f.ApplyExample(t.Context(), tenant.Cluster, "web.yaml"))
	s := fleet.WebService("large", "")
	s.Spec.Ports = nil
	for i := range int32(ports) {
		s.Spec.Ports = append(s.Spec.Ports, v1.ServicePort{Name: fmt.Sprint("port-", i), Port: firstPort + i, TargetPort: intstr.FromInt32(8080)})
	}
	var others []string // These exclude the client, and cannot be merged.
	for i := range ranges {
		others = append(others, fmt.Sprintf("240.%d.%d.0/25", i/256, i%256))
	}
	unicast := []string{"0.0.0.0/1", "128.0.0.0/2", "192.0.0.0/3"}
	s.Spec.LoadBalancerSourceRanges = append(unicast, others[len(unicast):]...)
	kubetest.Must(t, tenant.API.Create(t.Context(), s))
	kubetest.WaitSlow(t, tenant.API, s, timeout, "is programmed", func(s *v1.Service) error {
		return kubetest.CheckCondition(s.Status.Conditions, feedback.ConditionProgrammed, metav1.ConditionTrue, clusterv1.ReasonProgrammed)
	})
	address, err := tenant.ServiceAddress(t.Context(), s.Name)
	kubetest.Must(t, err)
	request := func(ctx context.Context, port uint16) error {
		_, err := tenant.Request(ctx, f.Proxies[0].Route(address, port), v1.ProtocolTCP, "web")
		return err
	}
	for i := range uint16(ports) {
		poll.Eventually(t, timeout, "a response", func(ctx context.Context) error { return request(ctx, firstPort+i) })
	}

	kubetest.Update(t, tenant.API, s, func(s *v1.Service) { s.Spec.LoadBalancerSourceRanges = others })
	poll.Eventually(t, timeout, "the proxies to apply the new source ranges", func(ctx context.Context) error {
		l, err := f.LoadBalancerFor(ctx, tenant, s.Name)
		if err == nil && (len(l.Spec.SourceRanges) != ranges || l.Spec.SourceRanges[0] != others[0] || !service.Programmed(l)) {
			return errors.New("the LoadBalancer is not programmed with them")
		}
		return err
	})
	for _, port := range []uint16{firstPort, firstPort + ports - 1} {
		if request(t.Context(), port) == nil {
			t.Errorf("port %d serves a client outside the source ranges", port)
		}
	}
}
