package aliases

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/tunnel/aliastable"
	"fairlead.dev/fairlead/internal/util/wake"
	v1 "k8s.io/api/core/v1"
	toolscache "k8s.io/client-go/tools/cache"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// guardDelay batches Pod events, and lets a running Table write first.
const guardDelay = time.Second

// Guard disables the stored aliases of deleted Pods until ctx ends, so that the tunnel cannot lead to another Pod
// that reuses the address. A Table does that too, but runs only while the hub accepts the agent. Guard never creates
// an alias, so it needs no leader election. It starts the cache pods.
func Guard(ctx context.Context, pods cache.Cache, live client.Client, log *slog.Logger) error {
	changed := make(chan struct{}, 1)
	informer, err := pods.GetInformer(ctx, &v1.Pod{}, cache.BlockUntilSynced(false))
	if err != nil {
		return fmt.Errorf("watching Pods: %w", err)
	}
	_, err = informer.AddEventHandler(toolscache.ResourceEventHandlerFuncs{
		DeleteFunc: func(any) { wake.Signal(changed) },
		UpdateFunc: func(old, next any) {
			if lostAddress(old.(*v1.Pod), next.(*v1.Pod)) {
				wake.Signal(changed)
			}
		},
	})
	if err != nil {
		return fmt.Errorf("watching Pods: %w", err)
	}

	go func() {
		pods.WaitForCacheSync(ctx)
		for ctx.Err() == nil {
			if err := closeStale(ctx, pods, live); err != nil && ctx.Err() == nil {
				log.Warn("failed to close the aliases of deleted Pods; retrying", "err", err)
				wake.Signal(changed)
			}
			select {
			case <-changed:
			case <-time.After(refreshInterval):
			case <-ctx.Done():
			}
			select {
			case <-time.After(guardDelay):
			case <-ctx.Done():
			}
		}
	}()
	return pods.Start(ctx)
}

// closeStale is one pass of Guard: it disables the aliases of deleted Pods in all ConfigMaps of the alias table.
func closeStale(ctx context.Context, cached client.Reader, live client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, syncer.ReconcileTimeout)
	defer cancel()
	list := &v1.ConfigMapList{}
	err := live.List(ctx, list, client.InNamespace(v1alpha1.SystemNamespace), client.MatchingLabels{aliastable.Label: "true"})
	if err != nil {
		return fmt.Errorf("listing ConfigMaps: %w", err)
	}

	for i := range list.Items {
		err = errors.Join(err, closeStaleIn(ctx, &list.Items[i], cached, live))
	}
	return err
}

// closeStaleIn disables the aliases in one ConfigMap whose Pod is gone or has lost its address. They become reserved
// entries, which the connectors do not forward and the agent does not reuse yet.
func closeStaleIn(ctx context.Context, shard *v1.ConfigMap, cached client.Reader, live client.Client) error {
	changed := false
	for index, e := range aliastable.Entries[entry]([]v1.ConfigMap{*shard}) {
		if e.Owner.Pod == "" {
			continue
		}
		valid, err := podHasAddress(ctx, cached, e.identity())
		if !valid { // The cache may be behind the Table's.
			valid, err = livePodHasAddress(ctx, live, e.identity())
		}
		if err != nil {
			return err
		}
		if valid {
			continue
		}

		encoded, err := json.Marshal(reserved(e.Owner.Namespace, time.Now()))
		if err != nil {
			return err
		}
		shard.Data[strconv.Itoa(index)] = string(encoded)
		changed = true
	}
	if !changed {
		return nil
	}
	return live.Update(ctx, shard, client.FieldOwner(v1alpha1.AgentFieldManager))
}

// livePodHasAddress uses a list request, because the agent has no permission to get Pods.
func livePodHasAddress(ctx context.Context, live client.Reader, id identity) (bool, error) {
	list := &v1.PodList{}
	err := live.List(ctx, list, client.InNamespace(id.owner.Namespace), client.MatchingFields{"metadata.name": id.owner.Pod})
	return len(list.Items) > 0 && id.matches(&list.Items[0]), err
}
