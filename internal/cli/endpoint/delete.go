package endpoint

import (
	"context"
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/drain"
	"fairlead.dev/fairlead/internal/cli/inspect"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Delete deletes the objects of an endpoint, and waits until they are gone. New connections fail at once, and
// open ones drain. If ctx ends first, the call can be repeated. progress gets a message before a long wait.
// Unless force is true, it refuses to delete the only way to a running cluster.
func Delete(ctx context.Context, hub *inspect.Hub, name string, force bool, progress func(string)) (Result, error) {
	objects, err := hub.ReadNamespace(ctx, Namespace)
	if err != nil {
		return Result{}, err
	}
	if !force && isInUse(objects, name) {
		return Result{Name: name, State: Refused, Message: "it has healthy API servers, and no other host answers for its address. " +
			"To delete it anyway and make the cluster unreachable, use --force."}, nil
	}

	steps := []struct {
		kind   string
		key    client.ObjectKey
		object client.Object
	}{
		{"LoadBalancer", client.ObjectKey{Namespace: Namespace, Name: name}, &clusterv1.LoadBalancer{}},
		{"TargetGroup", client.ObjectKey{Namespace: Namespace, Name: name}, &v1alpha1.TargetGroup{}},
		{"AddressPool", client.ObjectKey{Name: poolName(name)}, &v1alpha1.AddressPool{}},
	}

	foundAny := false
	for _, step := range steps {
		err := hub.Client.Get(ctx, step.key, step.object)
		if apierrors.IsNotFound(err) || err == nil && !isEndpoint(step.object, name) {
			continue
		}
		foundAny = true
		if err == nil {
			err = deleteAndWait(ctx, hub.Client, step.object, progress)
		}
		if ctx.Err() != nil {
			return Result{Name: name, State: Pending, Message: fmt.Sprintf("%s %s is not deleted yet.", step.kind, step.key.Name)}, nil
		}
		if err != nil {
			return Result{}, fmt.Errorf("deleting %s %s: %w", step.kind, step.key.Name, err)
		}
	}

	if !foundAny {
		return Result{}, notFound(name)
	}
	return Result{Name: name, State: Deleted}, nil
}

// isInUse reports whether an endpoint has a healthy server, and is the only holder of its address.
func isInUse(hub *inspect.Objects, name string) bool {
	l := hub.LoadBalancer(Namespace, name)
	if l == nil || l.DeletionTimestamp != nil || len(l.Status.Addresses) == 0 {
		return false
	}
	if slices.ContainsFunc(l.Status.Conditions, func(c metav1.Condition) bool { return c.Reason == clusterv1.ReasonDuplicateAddress }) {
		return false
	}

	plan, err := drain.Plan(hub, drain.Targets{Namespace: Namespace, Group: name})
	return err == nil && plan.RejectIfUnsafe() // The error means that the TargetGroup is gone.
}

func deleteAndWait(ctx context.Context, hub client.Client, o client.Object, progress func(string)) error {
	if pool, ok := o.(*v1alpha1.AddressPool); ok {
		// The hub refuses to delete a pool that is in use.
		if err := waitForRelease(ctx, hub, pool.Name, progress); err != nil {
			return err
		}
	}
	if err := hub.Delete(ctx, o); client.IgnoreNotFound(err) != nil {
		return err
	}

	return wait.PollUntilContextCancel(ctx, pollInterval, true, func(ctx context.Context) (bool, error) {
		err := hub.Get(ctx, client.ObjectKeyFromObject(o), o)
		return apierrors.IsNotFound(err), client.IgnoreNotFound(err)
	})
}

// waitForRelease waits until a pool has no Address. That lasts while connections drain or a proxy is unreachable.
func waitForRelease(ctx context.Context, hub client.Reader, pool string, progress func(string)) error {
	reported := false
	return wait.PollUntilContextCancel(ctx, drainPollInterval, true, func(ctx context.Context) (bool, error) {
		addresses := &v1alpha1.AddressList{}
		if err := hub.List(ctx, addresses); err != nil {
			return false, err
		}
		inUse := slices.ContainsFunc(addresses.Items, func(a v1alpha1.Address) bool { return a.Spec.Pool == pool })
		if inUse && !reported {
			reported = true
			progress("the endpoint is deleted; waiting for its open connections to drain, by default for up to 70s, before deleting its AddressPool")
		}
		return !inUse, nil
	})
}
