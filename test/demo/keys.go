package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/fleet"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const keyHelp = `Keys:
  n   stop or start node-2 in prod-eu
  d   drain node-3 in prod-eu, or undo the drain
  a   stop or start one of the two API servers of prod-eu
  h   stop or start the hub's API server
  p   disconnect the proxy edge-2 from the hub, or reconnect it
  r   replace the hub with an empty cluster
  b   replace the cluster prod-us and restore it from a backup
`

// keyHandler injects and reverts faults when the user presses keys.
type keyHandler struct {
	*fleet.Fleet
	out      *screen
	endpoint *fleet.APIEndpoint

	nodeStopped, nodeDrained, serverStopped, hubStopped, proxyDisconnected bool
	// replacingHub is true from the start of a hub replacement until the new hub has recovered all
	// LoadBalancers.
	replacingHub atomic.Bool
}

// listen reads the keys with which the demo's user injects faults, and handles one at a time until ctx is
// canceled. A separate goroutine reads, because ctx cannot interrupt a read.
func (k *keyHandler) listen(ctx context.Context, in io.Reader) {
	keys := make(chan byte)
	go func() {
		key := make([]byte, 1)
		for {
			if _, err := io.ReadFull(in, key); err != nil {
				return
			}
			select {
			case keys <- key[0]:
			case <-ctx.Done():
				return
			}
		}
	}()
	for {
		select {
		case <-ctx.Done():
			return
		case key := <-keys:
			if err := k.handle(ctx, key); err != nil && ctx.Err() == nil {
				k.out.printf("Error: %s", err)
			}
		}
	}
}

// handle injects or reverts the fault that keyHelp lists for key. For an unknown key, it prints that help.
func (k *keyHandler) handle(ctx context.Context, key byte) error {
	tenant, proxy := k.Tenants[0], k.Proxies[1]
	switch key {
	case 'n':
		if k.nodeStopped {
			return k.toggle(&k.nodeStopped, tenant.ReviveNode(ctx, "node-2"), "Started node-2.")
		}
		return k.toggle(&k.nodeStopped, tenant.KillNode(ctx, "node-2"), "Stopped node-2. Traffic moves to the other nodes.")
	case 'd':
		value, message := `""`, "Draining node-3. It keeps its open connections and receives no new ones."
		if k.nodeDrained {
			value, message = "null", "node-3 receives new connections again."
		}
		node := &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "node-3"}}
		patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%s}}}`, clusterv1.DisabledAnnotation, value)
		return k.toggle(&k.nodeDrained, tenant.API.Patch(ctx, node, client.RawPatch(types.MergePatchType, patch)), message)
	case 'a':
		if k.serverStopped {
			return k.toggle(&k.serverStopped, k.endpoint.StartServer(), "Started the API server. It gets traffic once it is ready.")
		}
		k.out.printf("Shutting down the API server %s ...", k.endpoint.Servers[1])
		return k.toggle(&k.serverStopped, k.endpoint.StopServer(ctx), "Stopped the API server. Its clients now use the other one.")
	case 'h':
		if k.hubStopped {
			return k.toggle(&k.hubStopped, k.Hub.StartAPIServer(ctx), "Started the hub. Pending changes now take effect.")
		}
		return k.toggle(&k.hubStopped, k.Hub.StopAPIServer(ctx), "Stopped the hub. Traffic continues, but changes to Services have to wait.")
	case 'p':
		if k.proxyDisconnected {
			proxy.Reconnect()
			return k.toggle(&k.proxyDisconnected, nil, "Reconnected edge-2.")
		}
		proxy.Partition()
		return k.toggle(&k.proxyDisconnected, nil, "Disconnected proxy edge-2 from the hub. It may still serve deleted Services, so their addresses are not reused until it reconnects.")
	case 'r':
		if k.hubStopped || k.proxyDisconnected {
			return errors.New("the hub must be running (key h) and the proxy must be connected (key p)")
		}
		return k.replaceHub(ctx)
	case 'b':
		if k.hubStopped {
			return errors.New("the hub is stopped; press h to start it first")
		}
		k.out.printf("Replacing cluster prod-us with a new cluster restored from its backup ...")
		if err := k.ReplaceTenant(ctx, k.Tenants[1], func() {}); err != nil {
			return err
		}
		k.out.printf("Restored prod-us. Every Service has its previous address.")
	case '\n', '\r':
	default:
		k.out.printf("%s", keyHelp)
	}
	return nil
}

// toggle flips state and prints message if err is nil. It returns err.
func (k *keyHandler) toggle(state *bool, err error, message string) error {
	if err == nil {
		*state = !*state
		k.out.printf("%s", message)
	}
	return err
}

// replaceHub demonstrates recovery from the loss of the hub. It wipes the hub, reinstalls Fairlead, and waits until
// the recovery has finished and as many LoadBalancers have an address as before.
func (k *keyHandler) replaceHub(ctx context.Context) error {
	epoch, err := k.Epoch(ctx)
	if err != nil {
		return err
	}
	want, err := k.countAllocated(ctx)
	if err != nil {
		return err
	}
	k.replacingHub.Store(true)
	defer k.replacingHub.Store(false)
	k.out.printf("Replacing the hub with an empty cluster and reinstalling Fairlead ...")
	if err := k.Hub.Wipe(ctx); err != nil {
		return err
	}
	if err := k.Reinstall(ctx); err != nil {
		return err
	}
	if err := k.endpoint.Restore(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := k.WaitForResync(ctx, epoch, v1alpha1.ReasonHubReplaced, func(context.Context) error { return nil }); err != nil {
		return err
	}
	err = waitFor(ctx, "the new hub to recover all addresses", func(ctx context.Context) error {
		got, err := k.countAllocated(ctx)
		if err == nil && got < want {
			return fmt.Errorf("recovered %d of %d addresses", got, want)
		}
		return err
	})
	if err == nil {
		k.out.printf("The new hub recovered all load balancers from the agents and proxies.")
	}
	return err
}

// countAllocated counts the LoadBalancers that have an address.
func (k *keyHandler) countAllocated(ctx context.Context) (n int, err error) {
	list := &clusterv1.LoadBalancerList{}
	err = k.Hub.API.List(ctx, list)
	for _, l := range list.Items {
		if len(l.Status.Addresses) > 0 {
			n++
		}
	}
	return n, err
}
