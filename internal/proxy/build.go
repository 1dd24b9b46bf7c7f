package proxy

import (
	"iter"
	"maps"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

// configBuilder owns the Builders and the Configs that they have built: one from the checkpoint, and
// one from the hub's objects. Only the loop's goroutine uses it.
type configBuilder struct {
	// resolver may be nil.
	resolver Resolver
	metrics  *Metrics
	// dnsNames holds the DNS names of targets that are being resolved.
	dnsNames map[lb.TenantID][]string

	// hub builds the configuration from the hub's objects. hubConfig caches its result, and is nil
	// when it needs to be rebuilt.
	hub       Builder
	hubConfig *lb.Config

	// checkpointConfig is the configuration restored from the checkpoint file, and checkpoint builds
	// it. Each is nil if there is no checkpoint, or once the loop no longer needs the field.
	checkpoint         Builder
	checkpointConfig   *lb.Config
	checkpointVersions watch.Versions
}

// restore builds the configuration of a checkpoint with an empty Builder.
func (b *configBuilder) restore(empty Builder, saved *checkpoint.Checkpoint) {
	b.checkpoint = empty
	b.checkpointVersions = saved.Versions
	for c := range saved.Objects.All {
		b.checkpoint.Set(c.Object)
	}
	b.checkpointConfig = b.build(b.checkpoint)
}

// discardCheckpointConfig ensures that the checkpoint's configuration is never served again.
func (b *configBuilder) discardCheckpointConfig() { b.checkpointConfig = nil }

// leaveCheckpoint frees the checkpoint's configuration, and fills b.hub with the hub's objects. Until
// then, b.hub stays empty, so that a proxy without a hub does not index every object twice.
func (b *configBuilder) leaveCheckpoint(objects iter.Seq[watch.Change]) {
	if b.checkpoint == nil {
		return
	}

	b.checkpoint, b.checkpointConfig = nil, nil
	for c := range objects {
		b.hub.Set(c.Object)
	}
}

// record passes a change of one of the hub's objects to the Builder. The next call to fromHub rebuilds the
// Config.
func (b *configBuilder) record(c watch.Change) {
	b.hubConfig = nil
	if b.checkpoint != nil {
		return // See leaveCheckpoint.
	}

	if c.Object != nil {
		b.hub.Set(c.Object)
	} else {
		deleted := c.Resource.New()
		deleted.SetNamespace(c.Key.Namespace)
		deleted.SetName(c.Key.Name)
		b.hub.Delete(deleted)
	}
}

// fromHub returns the configuration for the hub's objects.
func (b *configBuilder) fromHub() *lb.Config {
	if b.hubConfig == nil {
		started := time.Now()
		b.hubConfig = b.build(b.hub)
		b.metrics.built(time.Since(started))
	}
	return b.hubConfig
}

// build returns the Config of builder, with the current addresses of the targets' DNS names. It builds twice:
// first to learn which names the resolver must look up, and then with the addresses that are known so far.
func (b *configBuilder) build(builder Builder) *lb.Config {
	config := builder.Config()
	if b.resolver == nil {
		return config
	}

	if names := builder.Names(); !maps.EqualFunc(names, b.dnsNames, slices.Equal[[]string]) {
		b.dnsNames = names
		b.resolver.SetNames(names)
	}
	builder.SetNames(b.resolver.Addresses())
	return builder.Config()
}

// setLocalAddresses takes effect with the next call to refresh.
func (b *configBuilder) setLocalAddresses(local lb.LocalAddresses) {
	b.hub.SetLocalAddresses(local)
	if b.checkpoint != nil {
		b.checkpoint.SetLocalAddresses(local)
	}
}

// refresh replaces both configurations after the addresses of DNS names or of the host have changed.
func (b *configBuilder) refresh() {
	b.hubConfig = nil
	if b.checkpointConfig != nil {
		b.checkpointConfig = b.build(b.checkpoint)
	}
}

// setLastGood records the configuration that the data plane currently serves.
func (b *configBuilder) setLastGood(config *lb.Config) { b.hub.SetLastGood(config) }

// fallbacks calls Builder.Fallbacks on the Builder that has the objects.
func (b *configBuilder) fallbacks(id lb.TenantID, tenant *lb.Snapshot) lb.Fallbacks {
	if b.checkpoint != nil {
		return b.checkpoint.Fallbacks(id, tenant)
	}
	return b.hub.Fallbacks(id, tenant)
}
