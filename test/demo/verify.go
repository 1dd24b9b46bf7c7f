package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/traffic"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// verifyService waits for a Service's address. The first request to each port must then succeed
// through every proxy.
func (t *tour) verifyService(ctx context.Context, tenant *fleet.Tenant, name string) (netip.Addr, error) {
	service, err := t.WaitForService(ctx, tenant, name)
	if err != nil {
		return netip.Addr{}, err
	}
	address, err := netip.ParseAddr(service.Status.LoadBalancer.Ingress[0].IP)
	if err != nil {
		return address, err
	}
	for _, proxy := range t.Proxies {
		for _, port := range service.Spec.Ports {
			if _, err := tenant.Request(ctx, proxy.Route(address, uint16(port.Port)), port.Protocol, service.Spec.Selector["app"]); err != nil {
				return address, err
			}
		}
	}
	return address, nil
}

func (t *tour) verifyServiceAt(ctx context.Context, tenant *fleet.Tenant, name string, want netip.Addr) error {
	got, err := t.verifyService(ctx, tenant, name)
	if err == nil && got != want {
		return fmt.Errorf("service %s in %s got %s, want %s", name, tenant.Name(), got, want)
	}
	return err
}

// reachPods waits until the Service "web" has the given number of Pods and each has responded
// through every proxy. No request may fail meanwhile.
func (t *tour) reachPods(ctx context.Context, tenant *fleet.Tenant, replicas int) error {
	for _, proxy := range t.Proxies {
		responded := map[string]bool{}
		var requestErr error
		err := waitFor(ctx, fmt.Sprintf("%d Pods to respond through %s", replicas, proxy.Name), func(ctx context.Context) error {
			var response traffic.Response
			response, requestErr = tenant.Request(ctx, proxy.Route(t.web[tenant], t.webPort), v1.ProtocolTCP, "web")
			if requestErr != nil {
				return nil
			}
			responded[response.Pod] = true
			pods := tenant.Pods.Running("web")
			if len(pods) != replicas || slices.ContainsFunc(pods, func(pod string) bool { return !responded[pod] }) {
				return fmt.Errorf("running Pods: %v, Pods that responded: %v", pods, responded)
			}
			return nil
		})
		if err = cmp.Or(err, requestErr); err != nil {
			return err
		}
	}
	return nil
}

// underTraffic runs action while it sends requests to each tenant and keeps the given number of
// connections open. It returns an error if a request fails or a connection breaks.
func (t *tour) underTraffic(ctx context.Context, connections int, action func(context.Context) error) (summary string, err error) {
	generator := traffic.NewGenerator()
	defer generator.Stop()
	for _, tenant := range t.Tenants {
		generator.Add(ctx, traffic.Service{
			Name: tenant.Name(), Routes: t.Routes(t.web[tenant], t.webPort),
			Rate: 100, Held: connections, Allow: tenant.Pods.Allow("web"),
		})
	}
	reports, err := generator.Measure(ctx, action)
	sent := 0
	for _, report := range reports {
		sent += report.Sent
		if failure := report.CheckFailures(); failure != "" {
			err = errors.Join(err, errors.New(failure))
		}
	}
	return fmt.Sprintf("0 of %d requests failed", sent), err
}

// waitForReason waits until a Service has both a condition and an event with the given reason.
func waitForReason(ctx context.Context, tenant *fleet.Tenant, name, reason string) error {
	return waitFor(ctx, reason+" on Service "+name, func(ctx context.Context) error {
		service, err := tenant.Service(ctx, name)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(service.Status.Conditions, func(c metav1.Condition) bool { return c.Reason == reason }) {
			return fmt.Errorf("conditions: %v", service.Status.Conditions)
		}
		events := &v1.EventList{}
		err = tenant.API.List(ctx, events, client.MatchingFields{"involvedObject.name": name, "reason": reason})
		if err == nil && len(events.Items) == 0 {
			return fmt.Errorf("the Service has no event with reason %s", reason)
		}
		return err
	})
}

// runCLI runs a fairlead command for a tenant and returns its output.
func runCLI(ctx context.Context, f *fleet.Fleet, tenant *fleet.Tenant, args ...string) (string, error) {
	out, err := f.Command(ctx, append(args, "--tenant="+tenant.Name(), "--tenant-kubeconfig="+tenant.Kubeconfig())...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("fairlead %s: %w\n%s", args[0], err, out)
	}
	return string(out), err
}
