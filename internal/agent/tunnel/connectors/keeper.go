// Package connectors configures the two connector Pods that open a tenant's WireGuard tunnel to the proxies. It keeps
// their keys and peers in a Secret, rotates the keys, and publishes the public keys on the agent's Lease in the hub.
// Start reading at Keeper.sync.
package connectors

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/kube/tenantcopy"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/tunnel/connectorstate"
	"fairlead.dev/fairlead/internal/util/wake"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corev1apply "k8s.io/client-go/applyconfigurations/core/v1"
	toolscache "k8s.io/client-go/tools/cache"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// DefaultKeyLifetime is the time between the rotations of a connector's key.
	DefaultKeyLifetime = 30 * 24 * time.Hour
	// propagationTime is how long the hub must show the next keys before a connector uses one.
	propagationTime = 10 * time.Minute
	// syncInterval is the delay of retries, and of noticing a lost Secret.
	syncInterval = 5 * time.Second
	// republishInterval limits the writes to a hub that does not accept the keys.
	republishInterval = time.Minute

	fieldOwner = client.FieldOwner("fairlead-agent-tunnel")
)

// Keeper maintains the connectors' Secret. Only the leader runs it.
type Keeper struct {
	// Enabled is the cluster's consent to a tunnel. Without it, the Keeper only withdraws published keys.
	Enabled bool
	// KeyLifetime defaults to DefaultKeyLifetime.
	KeyLifetime time.Duration
	TenantName  string
	// Namespace is the Tenant's namespace in the hub.
	Namespace string
	// Settings reads the cached copy of the Tenant and the LoadBalancerClasses.
	Settings client.Reader
	// ClusterLive reads from the tenant cluster's API server.
	ClusterLive  client.Reader
	Cluster, Hub client.Writer
	Logger       *slog.Logger

	// shownSince is the time since which the hub has shown all keys, or zero.
	shownSince  time.Time
	published   []v1alpha1.TunnelConnector
	publishedAt time.Time
}

// Run keeps the connectors' Secret and published keys up to date until ctx ends. It syncs whenever the Tenant or a
// class changes, and every syncInterval. settings is the cache behind k.Settings.
func (k *Keeper) Run(ctx context.Context, settings cache.Informers) error {
	changed := make(chan struct{}, 1)
	signal := func(any) { wake.Signal(changed) }
	handler := toolscache.ResourceEventHandlerFuncs{AddFunc: signal, DeleteFunc: signal, UpdateFunc: func(_, o any) { signal(o) }}
	for _, kind := range []client.Object{&corev1.ConfigMap{}, &v1alpha1.LoadBalancerClass{}} {
		informer, err := settings.GetInformer(ctx, kind, cache.BlockUntilSynced(false))
		if err == nil {
			_, err = informer.AddEventHandler(handler)
		}
		if err != nil && ctx.Err() == nil {
			return fmt.Errorf("watching %T: %w", kind, err)
		}
	}
	if !settings.WaitForCacheSync(ctx) {
		return nil
	}

	for {
		if err := k.sync(ctx); err != nil && ctx.Err() == nil {
			k.Logger.Error("failed to configure the connectors", "err", err)
		}
		select {
		case <-changed:
		case <-time.After(syncInterval):
		case <-ctx.Done():
			return nil
		}
	}
}

// sync writes the connectors' private keys and the proxies to connect to into their Secret, and then publishes the
// public keys in the hub. If the cluster has not enabled the tunnel, sync only withdraws the published keys.
func (k *Keeper) sync(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 3*apiretry.RequestTimeout)
	defer cancel()

	published, err := tenantcopy.Read(ctx, k.Settings, k.Namespace, k.TenantName)
	if err != nil {
		return client.IgnoreNotFound(err)
	}
	tenant := published.Tenant
	if !k.Enabled {
		return k.publish(ctx, tenant, []v1alpha1.TunnelConnector{})
	}

	secret := &corev1.Secret{}
	name := client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: connectorstate.Name}
	if err := k.ClusterLive.Get(ctx, name, secret); client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("reading Secret %s: %w", name, err)
	}
	state, err := connectorstate.Decode(secret.Data)
	if err != nil {
		k.Logger.Info("generating the connectors' keys", "secret", name, "reason", err)
		state, err = newState()
	}
	if err != nil {
		return err
	}

	if err := k.updatePeers(ctx, state, tenant); err != nil {
		return err
	}
	k.recordAcceptance(state, tenant)
	if err := k.rotate(state, tenant); err != nil {
		return err
	}
	if err := k.save(ctx, state, secret); err != nil {
		return fmt.Errorf("writing Secret %s: %w", name, err)
	}
	return k.publish(ctx, tenant, state.Connectors())
}

// newState generates a current and a next WireGuard key for each connector, when their Secret is missing or invalid.
func newState() (*connectorstate.State, error) {
	state := &connectorstate.State{}
	for lane := range state.Keys {
		current, currentErr := wgtypes.GeneratePrivateKey()
		next, nextErr := wgtypes.GeneratePrivateKey()
		if err := errors.Join(currentErr, nextErr); err != nil {
			return nil, err
		}
		state.Keys[lane] = connectorstate.Keys{Current: current, Next: next, Since: metav1.Now()}
	}
	return state, nil
}

// updatePeers tells the connectors where to connect: it copies the Tenant's block of aliases, and the proxies of the
// classes that the Tenant may use, to state.
func (k *Keeper) updatePeers(ctx context.Context, state *connectorstate.State, tenant *v1alpha1.Tenant) error {
	if tenant.Status.Tunnel == nil {
		if !tenant.Spec.Tunnel { // A restored Tenant lacks its status, while its proxies still serve.
			state.Proxies = nil
		}
		return nil
	}

	block, err := netip.ParsePrefix(tenant.Status.Tunnel.AliasCIDR)
	if err != nil || !block.Addr().Is4() || block.Bits() != tunneladdr.BlockBits {
		return fmt.Errorf("the Tenant's status.tunnel.aliasCIDR %q is not an IPv4 /16", tenant.Status.Tunnel.AliasCIDR)
	}
	classes := &v1alpha1.LoadBalancerClassList{}
	if err := k.Settings.List(ctx, classes); err != nil {
		return fmt.Errorf("listing LoadBalancerClasses: %w", err)
	}
	slices.SortFunc(classes.Items, func(a, b v1alpha1.LoadBalancerClass) int { return cmp.Compare(a.Name, b.Name) })

	proxies := map[string]v1alpha1.TunnelPeer{} // Classes can share a pool.
	for _, class := range classes.Items {
		if class.Status.Tunnel == nil || !tenant.AllowsClass(class.Name) {
			continue
		}
		for _, proxy := range class.Status.Tunnel.Proxies {
			proxies[proxy.Name] = proxy
		}
	}
	state.Block = block
	state.Proxies = slices.SortedFunc(maps.Values(proxies), func(a, b v1alpha1.TunnelPeer) int { return cmp.Compare(a.Name, b.Name) })
	return nil
}

// recordAcceptance marks the connectors' keys that the manager has copied to the Tenant's status. It also tracks how
// long the status has listed all keys, because rotate must give the proxies time to learn them.
func (k *Keeper) recordAcceptance(state *connectorstate.State, tenant *v1alpha1.Tenant) {
	if k.shownSince.IsZero() {
		k.shownSince = time.Now()
	}
	for lane, connector := range state.Connectors() {
		if tenant.Status.Tunnel != nil && slices.Contains(tenant.Status.Tunnel.Connectors, connector) {
			state.Keys[lane].Accepted = true
		} else {
			k.shownSince = time.Time{}
		}
	}
}

// rotate switches the connector with the oldest WireGuard key to its next key, if the current one has expired. It
// acts only if the tunnel is connected and the Tenant's status has listed all keys for a while, so the proxies know
// the next key and the two connectors never switch together.
func (k *Keeper) rotate(state *connectorstate.State, tenant *v1alpha1.Tenant) error {
	lifetime := cmp.Or(k.KeyLifetime, DefaultKeyLifetime)
	propagated := !k.shownSince.IsZero() && time.Since(k.shownSince) >= min(propagationTime, lifetime/tunneladdr.Lanes)
	if !propagated || !meta.IsStatusConditionTrue(tenant.Status.Conditions, v1alpha1.ConditionTunnelConnected) {
		return nil
	}

	age := func(lane int) time.Duration {
		return time.Since(state.Keys[lane].Since.Time).Abs() //wallclock: a wrong clock only moves a rotation
	}
	oldest := 0
	for lane := range state.Keys {
		if age(lane) > age(oldest) {
			oldest = lane
		}
	}
	if age(oldest) < lifetime {
		return nil
	}

	next, err := wgtypes.GeneratePrivateKey()
	if err != nil {
		return err
	}
	k.Logger.Info("rotating a connector's key", "ordinal", oldest)
	state.Keys[oldest] = connectorstate.Keys{Current: state.Keys[oldest].Next, Next: next, Since: metav1.Now(), Accepted: true}
	k.shownSince = time.Time{}
	return nil
}

// save writes state to the connectors' Secret if it differs from old. It uses server-side apply, because RBAC cannot
// limit a create request to one name.
func (k *Keeper) save(ctx context.Context, state *connectorstate.State, old *corev1.Secret) error {
	data, err := state.Encode()
	if err != nil || maps.EqualFunc(data, old.Data, bytes.Equal) {
		return err
	}
	secret := corev1apply.Secret(connectorstate.Name, v1alpha1.SystemNamespace).WithData(data)
	if old.ResourceVersion != "" {
		secret.WithResourceVersion(old.ResourceVersion)
	}
	return k.Cluster.Apply(ctx, secret, fieldOwner, client.ForceOwnership)
}

// publish sends the connectors' public keys to the manager through the agent's Lease. It does nothing if the Tenant's
// status already lists them or has no tunnel, and repeats a write at most once per republishInterval.
func (k *Keeper) publish(ctx context.Context, tenant *v1alpha1.Tenant, connectors []v1alpha1.TunnelConnector) error {
	if tenant.Status.Tunnel == nil || slices.Equal(tenant.Status.Tunnel.Connectors, connectors) {
		k.publishedAt = time.Time{}
		return nil
	}
	if slices.Equal(k.published, connectors) && time.Since(k.publishedAt) < republishInterval {
		return nil
	}

	if err := connectorstate.Publish(ctx, k.Hub, tenant, connectors); err != nil {
		return err
	}
	k.published, k.publishedAt = connectors, time.Now()
	return nil
}
