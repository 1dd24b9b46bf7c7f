package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/fleet"
	"fairlead.dev/fairlead/test/framework/traffic"
	appsv1 "k8s.io/api/apps/v1"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// tour holds the state that the steps share.
type tour struct {
	*fleet.Fleet
	eu, us *fleet.Tenant
	// web is the address of each tenant's Service "web".
	web map[*fleet.Tenant]netip.Addr
	// webPort is the port of those Services.
	webPort uint16
	// endpoint is the control plane endpoint of eu.
	endpoint *fleet.APIEndpoint
}

// Tour verifies the main features and prints one line per step. It stops at the first step that
// fails, or when a process crashes.
func Tour(ctx context.Context, o Options) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	start, out := time.Now(), &screen{out: o.Out}
	onCrash := func(message string) { cancel(errors.New(message)) }
	return withFleet(ctx, o, out, onCrash, func(f *fleet.Fleet) error {
		endpoint, err := f.StartSecondAPIServer(f.Tenants[0])
		if err != nil {
			return err
		}
		t := &tour{
			endpoint: endpoint,
			Fleet:    f,
			eu:       f.Tenants[0],
			us:       f.Tenants[1],
			web:      map[*fleet.Tenant]netip.Addr{},
			webPort:  f.Network.Port(fleet.WebPort),
		}
		steps := []struct {
			name string
			run  func(context.Context) (summary string, err error)
		}{
			{"Create Services", t.createServices},
			{"Balance load", t.balanceLoad},
			{"Scale Pods", t.scalePods},
			{"Drain a node", t.drainNode},
			{"Serve TCP and UDP", t.serveTCPAndUDP},
			{"Share an address", t.shareAddress},
			{"Serve Ingresses", t.serveIngresses},
			{"Exhaust a pool", t.exhaustPool},
			{"Explain a problem", t.explainProblem},
			{"Stop an API server", t.stopAPIServer},
			{"Stop the hub", t.stopHub},
			{"Delete a Service", t.deleteService},
		}
		for _, step := range steps {
			summary, err := step.run(ctx)
			if err = cmp.Or(context.Cause(ctx), err); err != nil {
				return fmt.Errorf("step %q failed: %w", step.name, err)
			}
			out.printf("ok  %-18s %s", step.name, summary)
		}
		out.printf("\nAll %d steps passed in %s.", len(steps), time.Since(start).Round(time.Second))
		return nil
	})
}

// createServices is the first step of the demo's tour. It creates and verifies the Service web in each tenant,
// and keeps its address in t.web for later steps. It returns the step's summary.
func (t *tour) createServices(ctx context.Context) (_ string, err error) {
	for _, tenant := range t.Tenants {
		if err := t.ApplyExample(ctx, tenant.Cluster, "web.yaml"); err != nil {
			return "", err
		}
		if t.web[tenant], err = t.verifyService(ctx, tenant, "web"); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("Service web got %s in %s and %s in %s", t.web[t.eu], t.eu.Name(), t.web[t.us], t.us.Name()), nil
}

func (t *tour) balanceLoad(ctx context.Context) (string, error) {
	return "both proxies reach all 3 Pods of each tenant, and no Pod of the other tenant",
		errors.Join(t.reachPods(ctx, t.eu, 3), t.reachPods(ctx, t.us, 3))
}

// scalePods is the tour step that shows that no request fails while a Deployment scales up and down.
func (t *tour) scalePods(ctx context.Context) (string, error) {
	result, err := t.underTraffic(ctx, 20, func(ctx context.Context) error {
		for _, replicas := range []int{6, 3} {
			web := &appsv1.Deployment{ObjectMeta: metav1.ObjectMeta{Namespace: v1.NamespaceDefault, Name: "web"}}
			patch := fmt.Appendf(nil, `{"spec":{"replicas":%d}}`, replicas)
			if err := t.eu.API.Patch(ctx, web, client.RawPatch(types.MergePatchType, patch)); err != nil {
				return err
			}
			if err := t.reachPods(ctx, t.eu, replicas); err != nil {
				return err
			}
		}
		return nil
	})
	return "scaled from 3 Pods to 6 and back; " + result, err
}

// drainNode is the tour step that shows that a drained Node can stop without a failed request. It then restores the
// Node for the later steps.
func (t *tour) drainNode(ctx context.Context) (string, error) {
	node := t.eu.Nodes()[2].Name
	// Open no long-lived connections, because they would keep the drain from completing.
	result, err := t.underTraffic(ctx, 0, func(ctx context.Context) error {
		if _, err := runCLI(ctx, t.Fleet, t.eu, "drain", "node", node, "--timeout=1m"); err != nil {
			return err
		}
		return t.eu.KillNode(ctx, node)
	})
	if err != nil {
		return "", err
	}
	if err := t.eu.ReviveNode(ctx, node); err != nil {
		return "", err
	}
	if _, err := t.verifyService(ctx, t.eu, "web"); err != nil {
		return "", err
	}
	_, err = runCLI(ctx, t.Fleet, t.eu, "drain", "node", node, "--undo")
	return fmt.Sprintf("ran `fairlead drain node %s`, then stopped the node; %s", node, result), err
}

func (t *tour) serveTCPAndUDP(ctx context.Context) (string, error) {
	if err := t.ApplyExample(ctx, t.us.Cluster, "tcp-udp.yaml"); err != nil {
		return "", err
	}
	address, err := t.verifyService(ctx, t.us, "echo")
	echo, admin := t.Network.Port(5353), t.Network.Port(9153)
	return fmt.Sprintf("Service echo responds at %s on %d/UDP, %d/TCP and %d/TCP", address, echo, echo, admin), err
}

// shareAddress is the tour step in which Services of two tenants use different ports of one address.
func (t *tour) shareAddress(ctx context.Context) (string, error) {
	if err := t.ApplyExample(ctx, t.Hub, "shared-pool.yaml"); err != nil {
		return "", err
	}
	octets := t.Network.PoolRange().Addr().As4()
	octets[3] = 210 // The only address in shared-pool.yaml.
	address := netip.AddrFrom4(octets)
	ports := []uint16{t.webPort, t.Network.Port(fleet.WebPort + 1)}
	for i, tenant := range t.Tenants {
		service := fleet.WebService("shared", "shared")
		service.Annotations = map[string]string{v1alpha1.AnnotationAddresses: address.String()}
		service.Spec.Ports[0].Port = int32(ports[i])
		if err := tenant.API.Create(ctx, service); err != nil {
			return "", err
		}
	}
	return fmt.Sprintf("%s sends port %d to %s and port %d to %s", address, ports[0], t.eu.Name(), ports[1], t.us.Name()),
		errors.Join(t.verifyServiceAt(ctx, t.eu, "shared", address), t.verifyServiceAt(ctx, t.us, "shared", address))
}

// serveIngresses is the step of the demo's tour in which each tenant serves an Ingress over HTTPS. It returns
// the step's summary.
func (t *tour) serveIngresses(ctx context.Context) (string, error) {
	var names []string
	var address netip.Addr
	for _, tenant := range t.Tenants {
		ingress, err := t.ServeIngress(ctx, tenant)
		if err != nil {
			return "", err
		}
		names, address = append(names, "https://"+ingress.Hostname), ingress.Address.Addr()
	}
	return fmt.Sprintf("%s share %s", strings.Join(names, " and "), address), nil
}

// exhaustPool is the tour step in which two tenants compete for the last address of an AddressPool. The second
// Service must report PoolExhausted, and get the address once the first is deleted.
func (t *tour) exhaustPool(ctx context.Context) (string, error) {
	if err := t.ApplyExample(ctx, t.eu.Cluster, "pool-exhaustion.yaml"); err != nil {
		return "", err
	}
	address, err := t.verifyService(ctx, t.eu, "scarce")
	if err != nil {
		return "", err
	}
	if err := t.ApplyExample(ctx, t.us.Cluster, "pool-exhaustion.yaml"); err != nil {
		return "", err
	}
	if err := waitForReason(ctx, t.us, "scarce", "PoolExhausted"); err != nil {
		return "", err
	}
	if err := t.eu.API.Delete(ctx, fleet.WebService("scarce", "")); err != nil {
		return "", err
	}
	return fmt.Sprintf("%s reported PoolExhausted, then got %s when %s released it", t.us.Name(), address, t.eu.Name()),
		t.verifyServiceAt(ctx, t.us, "scarce", address)
}

// explainProblem is the tour step that shows how a user finds out why a Service has no address: its condition, its
// events and "fairlead explain" must all report the missing class.
func (t *tour) explainProblem(ctx context.Context) (string, error) {
	const name, reason = "no-such-class", "ClassNotFound"
	if err := t.ApplyExample(ctx, t.eu.Cluster, "unknown-class.yaml"); err != nil {
		return "", err
	}
	if err := waitForReason(ctx, t.eu, name, reason); err != nil {
		return "", err
	}
	if out, err := runCLI(ctx, t.Fleet, t.eu, "explain", "service", name); err == nil || !strings.Contains(out, reason) {
		return "", fmt.Errorf("fairlead explain did not fail with %s:\n%s", reason, out)
	}
	return fmt.Sprintf("`fairlead explain service %s` and the Service's events report %s", name, reason), nil
}

// stopHub is the tour step that shows that traffic continues without the hub's API server, and that a Service
// created during the outage gets an address afterward.
func (t *tour) stopHub(ctx context.Context) (string, error) {
	result, err := t.underTraffic(ctx, 20, t.Hub.StopAPIServer)
	if err != nil {
		return "", err
	}
	late := fleet.WebService("late", "")
	late.Spec.Ports[0].Port = int32(t.webPort)
	if err := t.eu.API.Create(ctx, late); err != nil {
		return "", err
	}
	if err := t.Hub.StartAPIServer(ctx); err != nil {
		return "", err
	}
	address, err := t.verifyService(ctx, t.eu, "late")
	return fmt.Sprintf("%s; a Service created during the outage got %s afterwards", result, address), err
}

// deleteService is the tour step that shows that all proxies stop serving a deleted Service, and that its address
// is released.
func (t *tour) deleteService(ctx context.Context) (string, error) {
	if err := t.us.API.Delete(ctx, fleet.WebService("web", "")); err != nil {
		return "", err
	}
	address := t.web[t.us]
	err := waitFor(ctx, "the release of "+address.String(), func(ctx context.Context) error {
		for _, proxy := range t.Proxies {
			route := proxy.Route(address, t.webPort)
			if _, err := route.Request(ctx, "/"); traffic.KindOf(err) != traffic.FailureRefused {
				return fmt.Errorf("%s does not refuse connections", proxy.Name)
			}
		}
		if _, err := t.GetAddress(ctx, address); err != nil {
			return client.IgnoreNotFound(err)
		}
		return errors.New("the address is still allocated")
	})
	return fmt.Sprintf("%s refuses connections and is back in its address pool", address), err
}
