package aliases

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"strconv"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/tunnel/aliastable"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// read loads the CIDRs that each namespace may publish besides its Pods and, the first time, the stored
// aliases. The connectors forward whatever the table's ConfigMaps say, so read also marks those that were lost
// or edited, and flush then writes them again.
func (t *Table) read(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, apiretry.RequestTimeout)
	defer cancel()
	list := &v1.ConfigMapList{}
	if err := t.env.TenantLive.List(ctx, list, client.InNamespace(v1alpha1.SystemNamespace)); err != nil {
		return fmt.Errorf("listing ConfigMaps: %w", err)
	}
	var networks map[string]string
	var shards []v1.ConfigMap
	for _, item := range list.Items {
		switch {
		case item.Name == NetworksConfigMap:
			networks = item.Data
		case item.Labels[aliastable.Label] == "true":
			shards = append(shards, item)
		}
	}

	if !maps.Equal(t.networks, networks) {
		t.networks = networks
		t.changed()
	}
	if t.entries == nil {
		if err := t.restore(ctx, shards); err != nil {
			return err
		}
	}

	want, err := t.encode(func(string) bool { return true })
	if err != nil {
		return err
	}
	for _, shard := range shards {
		if !maps.Equal(shard.Data, want[shard.Name]) {
			t.dirty.Insert(shard.Name)
		}
		delete(want, shard.Name)
	}
	for name := range want {
		t.dirty.Insert(name)
	}
	t.readAt = time.Now()
	return nil
}

// restore loads the alias table from its ConfigMaps after the agent starts, so that Pods keep their aliases.
func (t *Table) restore(ctx context.Context, shards []v1.ConfigMap) error {
	hub, err := t.readHub(ctx)
	if err != nil {
		return err
	}
	t.entries = map[int]*entry{}
	for index, e := range aliastable.Entries[entry](shards) {
		t.entries[index] = &e
		t.lastIndex = max(t.lastIndex, index)
		if e.Address.IsValid() {
			t.indexes[e.identity()] = index
		}
	}
	// If the ConfigMaps were lost, proxies still use aliases that must not lead to other Pods.
	for index := range hub.indexes {
		if t.entries[index] == nil {
			t.reserve(index, "", time.Now())
		}
	}
	return nil
}

// encode returns the data of the selected ConfigMaps by name.
func (t *Table) encode(selected func(name string) bool) (map[string]map[string]string, error) {
	shards := map[string]map[string]string{}
	for index, e := range t.entries {
		name := aliastable.ShardName(index)
		if !selected(name) {
			continue
		}
		value, err := json.Marshal(e.stored())
		if err != nil {
			return nil, fmt.Errorf("encoding alias %d: %w", index, err)
		}
		if shards[name] == nil {
			shards[name] = map[string]string{}
		}
		shards[name][strconv.Itoa(index)] = string(value)
	}
	return shards, nil
}

// flush writes the ConfigMaps that have changed.
func (t *Table) flush(ctx context.Context) error {
	if len(t.dirty) == 0 {
		return nil
	}
	shards, err := t.encode(t.dirty.Has)
	if err != nil {
		return err
	}
	for name := range t.dirty {
		err := t.write(ctx, name, shards[name])
		t.env.Metrics.RecordWrite(syncer.Tenant, "configmap", err)
		if err != nil {
			return fmt.Errorf("writing ConfigMap %s: %w", name, err)
		}
		t.dirty.Delete(name)
	}
	return nil
}

// write stores one ConfigMap of the alias table for the connectors, or deletes it if it has no entries left.
func (t *Table) write(ctx context.Context, name string, data map[string]string) error {
	ctx, cancel := context.WithTimeout(ctx, apiretry.RequestTimeout)
	defer cancel()
	shard := &v1.ConfigMap{
		ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: name, Labels: map[string]string{aliastable.Label: "true"}},
		Data:       data,
	}
	if len(data) == 0 {
		return client.IgnoreNotFound(t.writer.Delete(ctx, shard))
	}
	err := t.writer.Update(ctx, shard, client.FieldOwner(v1alpha1.AgentFieldManager))
	if apierrors.IsNotFound(err) {
		return t.writer.Create(ctx, shard, client.FieldOwner(v1alpha1.AgentFieldManager))
	}
	return err
}
