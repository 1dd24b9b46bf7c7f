package endpoint

import (
	"context"
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/wait"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Delete deletes the objects of an endpoint, and waits until they are gone. New connections fail at once, and
// open ones drain. If ctx ends first, the call can be repeated. progress gets a message before a long wait.
func Delete(ctx context.Context, hub *inspect.Hub, name string, progress func(string)) (Result, error) {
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
			progress("waiting for all proxies to release the address")
		}
		return !inUse, nil
	})
}
