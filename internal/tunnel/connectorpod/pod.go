// Package connectorpod runs a connector from the Secret and the ConfigMaps that the agent writes.
//
// It is the link between Kubernetes and package connector, and needs no access to the hub. Start at Pod.Run.
package connectorpod

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/tunnel"
	"fairlead.dev/fairlead/internal/tunnel/aliastable"
	"fairlead.dev/fairlead/internal/tunnel/connector"
	"fairlead.dev/fairlead/internal/tunnel/connectorstate"
	"fairlead.dev/fairlead/internal/util/wake"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/tools/cache"
)

const (
	// connectTimeout is how long a new connector waits for all proxies, before one is enough to be ready.
	connectTimeout = 20 * time.Second
	retryInterval  = 5 * time.Second
)

// Connector holds the methods of connector.Connector.
type Connector interface {
	Configure(tunnel.ConnectorConfig) error
	SetTargets(tunnel.Targets)
	Run(context.Context) error
	Drain(context.Context)
	Status() []connector.ProxyStatus
}

// Pod feeds a Connector. It keeps the last configuration while the API server or the Secret is missing.
type Pod struct {
	Connector    Connector
	Lane         int
	DrainTimeout time.Duration
	Logger       *slog.Logger

	mu      sync.Mutex
	applied tunnel.ConnectorConfig
	// configuredAt is the time of the first usable Secret.
	configuredAt time.Time
}

// LaneOf returns the ordinal in the name of a connector's Pod.
func LaneOf(podName string) (int, error) {
	for lane := range tunneladdr.Lanes {
		if strings.HasSuffix(podName, fmt.Sprintf("-%d", lane)) {
			return lane, nil
		}
	}
	return 0, fmt.Errorf("--name is %q: it must end with -0 or -1, because a tenant has two connectors", podName)
}

// Run serves until ctx ends, and then drains. core is a client for the core API group.
func (p *Pod) Run(ctx context.Context, core cache.Getter) error {
	// The connector must also follow changes while it drains.
	serving, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	go p.follow(serving, core)

	cancelDrain := context.AfterFunc(ctx, func() {
		defer stop()
		p.Logger.Info("draining the connector", "timeout", p.DrainTimeout)
		draining, cancel := context.WithTimeout(serving, p.DrainTimeout)
		defer cancel()
		p.Connector.Drain(draining)
	})
	defer cancelDrain()
	return p.Connector.Run(serving)
}

// follow watches the Secret with the keys and proxies, and the ConfigMaps with the aliases, and applies each change
// to the connector until ctx ends. It retries a Secret that it could not apply.
func (p *Pod) follow(ctx context.Context, core cache.Getter) {
	changed := make(chan struct{}, 1)
	signal := func(any) { wake.Signal(changed) }
	watch := func(resource string, kind runtime.Object, filter func(*metav1.ListOptions)) cache.Store {
		store, informer := cache.NewInformerWithOptions(cache.InformerOptions{
			ListerWatcher: cache.NewFilteredListWatchFromClient(core, resource, v1alpha1.SystemNamespace, filter),
			ObjectType:    kind,
			Handler:       cache.ResourceEventHandlerFuncs{AddFunc: signal, DeleteFunc: signal, UpdateFunc: func(_, o any) { signal(o) }},
		})
		go informer.RunWithContext(ctx)
		cache.WaitForCacheSync(ctx.Done(), informer.HasSynced)
		return store
	}
	secrets := watch("secrets", &corev1.Secret{}, func(o *metav1.ListOptions) {
		o.FieldSelector = "metadata.name=" + connectorstate.Name
	})
	table := watch("configmaps", &corev1.ConfigMap{}, func(o *metav1.ListOptions) { o.LabelSelector = aliastable.Selector })

	for ctx.Err() == nil {
		// The targets come first, because proxies use a connector as soon as it answers.
		var shards []corev1.ConfigMap
		for _, o := range table.List() {
			shards = append(shards, *o.(*corev1.ConfigMap))
		}
		p.Connector.SetTargets(aliastable.Decode(shards))

		var data map[string][]byte
		if found := secrets.List(); len(found) > 0 {
			data = found[0].(*corev1.Secret).Data
		}
		var retry <-chan time.Time
		if err := p.configure(data); err != nil {
			p.Logger.Warn("cannot apply the connectors' Secret", "secret", connectorstate.Name, "err", err)
			retry = time.After(retryInterval)
		}

		select {
		case <-changed:
		case <-retry:
		case <-ctx.Done():
		}
	}
}

// configure applies the data of the connectors' Secret if it has changed. It waits until the hub has accepted the
// key, because the proxies would refuse an unknown one. It records the first usable configuration for NotReady.
func (p *Pod) configure(data map[string][]byte) error {
	state, err := connectorstate.Decode(data)
	if err != nil {
		return fmt.Errorf("%w; check that the agent runs with --tunnel and reaches the hub", err)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	config := state.Config(p.Lane)
	if config.Block.IsValid() && !reflect.DeepEqual(config, p.applied) {
		if !state.Keys[p.Lane].Accepted {
			return errors.New("the hub has not accepted the key yet; check the Tenant's condition TunnelConnected")
		}
		err = p.Connector.Configure(config)
		if err == nil {
			p.applied = config
		} else {
			p.applied = tunnel.ConnectorConfig{} // A part of config can be in effect.
		}
	}

	isUsable := err == nil || len(p.Connector.Status()) > 0
	if isUsable && p.configuredAt.IsZero() {
		p.configuredAt = time.Now()
	}
	return err
}

// NotReady returns why a rollout must not stop the other connector yet, or "". A dead proxy only delays a
// rollout, and a connector without proxies has no traffic to lose.
func (p *Pod) NotReady() string {
	p.mu.Lock()
	configuredAt := p.configuredAt
	p.mu.Unlock()
	if configuredAt.IsZero() {
		return "waiting for an accepted key in Secret " + connectorstate.Name
	}

	proxies := p.Connector.Status()
	var silent []string
	for _, proxy := range proxies {
		if !proxy.Connected {
			silent = append(silent, proxy.Name+" at "+proxy.Endpoint)
		}
	}
	if len(silent) == 0 || (len(silent) < len(proxies) && time.Since(configuredAt) >= connectTimeout) {
		return ""
	}
	return "these proxies do not answer over UDP: " + strings.Join(silent, ", ")
}
