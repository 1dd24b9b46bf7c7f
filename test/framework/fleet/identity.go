package fleet

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/poll"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// builtin is the name of the data plane that runs inside the proxy process.
const builtin = "builtin"

// identity is the hub ServiceAccount that a component runs as.
type identity client.ObjectKey

var managerIdentity = identity{Namespace: v1alpha1.SystemNamespace, Name: managerAccount}

// agentIdentity returns the ServiceAccount that the manager creates for a Tenant's agent.
func agentIdentity(t *Tenant) identity {
	return identity{Namespace: t.Name(), Name: v1alpha1.AgentServiceAccount}
}

// proxyIdentity returns a proxy's ServiceAccount. The hub's admission policy requires it to have
// the same name as the proxy.
func proxyIdentity(proxy string) identity {
	return identity{Namespace: v1alpha1.ProxyNamespace, Name: proxy}
}

func proxyName(number int) string { return fmt.Sprintf("edge-%d", number) }

// createProxyAccount creates a proxy's ServiceAccount, which is normally an administrator's task.
func (f *Fleet) createProxyAccount(ctx context.Context, number int) error {
	name := proxyName(number)
	account := &v1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.ProxyNamespace, Name: name}}
	if err := f.Hub.API.Create(ctx, account); err != nil {
		return fmt.Errorf("creating the ServiceAccount for proxy %s: %w", name, err)
	}
	return nil
}

func (f *Fleet) kubeconfig(id identity) string {
	return filepath.Join(f.Dir, fmt.Sprintf("hub-%s-%s.kubeconfig", id.Namespace, id.Name))
}

// writeKubeconfig waits for a hub ServiceAccount to exist and writes a kubeconfig with a new token.
// The kubeconfig points to the relay, or directly to the hub if the relay is nil.
func (f *Fleet) writeKubeconfig(ctx context.Context, id identity, via *Relay) error {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	fresh := ""
	err := poll.Until(ctx, 20*time.Millisecond, fmt.Sprintf("ServiceAccount %s/%s in the hub", id.Namespace, id.Name), func(ctx context.Context) (err error) {
		fresh, err = f.Hub.ServiceAccountKubeconfig(ctx, id.Namespace, id.Name)
		return err
	})
	if err != nil {
		return err
	}
	if via == nil {
		return os.Rename(fresh, f.kubeconfig(id))
	}
	return errors.Join(via.Kubeconfig(fresh, f.kubeconfig(id)), os.Remove(fresh))
}
