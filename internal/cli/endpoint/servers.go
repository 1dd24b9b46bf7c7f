package endpoint

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/drain"
	"fairlead.dev/fairlead/internal/cli/inspect"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/util/retry"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	drainPollInterval = time.Second
	// updateAttempts is enough for a command for each server at once, beside the manager's status updates.
	updateAttempts = 20
)

var errUnsafe = errors.New("the removal is unsafe")

// get reads the LoadBalancer or the TargetGroup of an endpoint into o.
func get(ctx context.Context, hub client.Reader, name string, o client.Object) error {
	err := hub.Get(ctx, client.ObjectKey{Namespace: Namespace, Name: name}, o)
	if apierrors.IsNotFound(err) || err == nil && !isEndpoint(o, name) {
		return notFound(name)
	}
	return err
}

func notFound(name string) error {
	return fmt.Errorf("there is no endpoint %q; list the endpoints with kubectl -n %s get loadbalancers -l %s", name, Namespace, v1alpha1.LabelEndpoint)
}

// updateServers changes the TargetGroup of an endpoint. It calls change again after a conflict.
func updateServers(ctx context.Context, hub client.Client, name string, change func(*v1alpha1.TargetGroup) error) (Result, error) {
	var g *v1alpha1.TargetGroup
	backoff := wait.Backoff{Steps: updateAttempts, Duration: 50 * time.Millisecond, Jitter: 1}
	err := retry.RetryOnConflict(backoff, func() error {
		g = &v1alpha1.TargetGroup{}
		if err := get(ctx, hub, name, g); err != nil {
			return err
		}
		patch := client.MergeFromWithOptions(g.DeepCopy(), client.MergeFromWithOptimisticLock{})
		if err := change(g); err != nil {
			return err
		}
		return hub.Patch(ctx, g, patch, client.FieldOwner(fieldManager))
	})
	return Result{Name: name, State: Updated, Servers: serversOf(g)}, err
}

// AddServers adds API servers to an endpoint, and ends the drain of those that it already has. A server gets
// traffic once it passes its health check, so it need not run yet.
func AddServers(ctx context.Context, hub *inspect.Hub, name string, servers []netip.Addr) (Result, error) {
	l := &clusterv1.LoadBalancer{}
	if err := get(ctx, hub.Client, name, l); err != nil {
		return Result{}, err
	}
	if err := checkAdmitted(l.Spec.SourceRanges, servers); err != nil {
		return Result{}, err
	}
	for _, a := range l.Status.Addresses[:min(len(l.Status.Addresses), 1)] {
		if own, err := netip.ParseAddr(a.Value); err == nil {
			if err := validateServers(servers, own, own); err != nil {
				return Result{}, err
			}
		}
	}

	return updateServers(ctx, hub.Client, name, func(g *v1alpha1.TargetGroup) error {
		for _, server := range servers {
			if i := indexOf(g, server); i >= 0 {
				g.Spec.Targets[i].State = ""
			} else {
				g.Spec.Targets = append(g.Spec.Targets, targetFor(server))
			}
		}
		return nil
	})
}

// Removal describes how RemoveServer treats the server's connections.
type Removal struct {
	// Force removes a server even if no healthy one would remain.
	Force bool
	// Wait keeps the server in the TargetGroup until all proxies have confirmed its drain. Otherwise, they
	// drain it after the command has ended.
	Wait bool
	// Progress gets a message whenever the state of the drain changes.
	Progress func(string)
}

// RemoveServer drains an API server and removes it from an endpoint. If ctx ends first, the drain continues, and
// the call can be repeated.
func RemoveServer(ctx context.Context, hub *inspect.Hub, name string, server netip.Addr, how Removal) (Result, error) {
	var targets drain.Targets
	var plan drain.Result
	// The check and the start of the drain are one update, so that concurrent removals cannot remove every server.
	_, err := updateServers(ctx, hub.Client, name, func(g *v1alpha1.TargetGroup) error {
		i := indexOf(g, server)
		if i < 0 {
			return fmt.Errorf("the endpoint %s has no API server %s; it has: %s", name, server, strings.Join(serversOf(g), ", "))
		}
		targets = drain.Targets{Namespace: Namespace, Group: name, Target: g.Spec.Targets[i].Name}

		objects, err := hub.ReadNamespace(ctx, Namespace)
		if err != nil {
			return err
		}
		plan, err = drain.Plan(objects, targets)
		if err != nil {
			return err
		}
		if !how.Force && plan.RejectIfUnsafe() {
			return errUnsafe
		}
		g.Spec.Targets[i].State = v1alpha1.TargetDraining
		return nil
	})
	if errors.Is(err, errUnsafe) {
		return Result{Name: name, State: Refused, Message: fmt.Sprintf("%s was not removed: %s. %s", server, plan.Message, plan.Fix)}, nil
	}
	if err != nil {
		return Result{}, err
	}

	if how.Wait {
		if err := plan.Wait(ctx, hub, targets, drainPollInterval, func(d *drain.Result) { how.Progress(d.Message) }); err != nil {
			return Result{}, err
		}
		if ctx.Err() != nil {
			return Result{Name: name, State: Pending, Message: "the drain continues: " + plan.Message}, nil
		}
	}

	return updateServers(ctx, hub.Client, name, func(g *v1alpha1.TargetGroup) error {
		if i := indexOf(g, server); i >= 0 {
			g.Spec.Targets = slices.Delete(g.Spec.Targets, i, i+1)
		}
		return nil
	})
}
