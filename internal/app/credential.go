package app

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/credential"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"github.com/prometheus/client_golang/prometheus"
	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/rest"
)

var proxiesResource = v1alpha1.GroupVersion.WithResource("proxies")

// annotate sets an annotation on an object in the hub.
func annotate(ctx context.Context, hub *rest.Config, resource schema.GroupVersionResource, namespace, name, key, value string) error {
	c, err := metadata.NewForConfig(hub)
	if err != nil {
		return err
	}
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:%q}}}`, key, value)
	_, err = c.Resource(resource).Namespace(namespace).Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{})
	return err
}

// renewToken keeps the hub token of an agent or proxy valid until ctx is done, and returns a config that always uses
// the current token. It first exchanges a join token. It annotates the given hub object with the expiry, for
// "fairlead check". If o.Lifetime is zero, it returns hub unchanged.
func renewToken(ctx context.Context, hub *rest.Config, o credential.Options, metrics prometheus.Registerer, resource schema.GroupVersionResource, namespace, name string) (*rest.Config, error) {
	if o.Lifetime == 0 && credential.Parse(hub.BearerToken).IsJoinToken() {
		return nil, errors.New("the hub's kubeconfig has a join token, which must be exchanged; set --token-lifetime, such as 720h")
	}
	if o.Lifetime == 0 {
		return hub, nil
	} else if o.Lifetime < credential.MinLifetime || o.Lifetime > credential.MaxLifetime {
		return nil, fmt.Errorf("--token-lifetime %s: must be 0, or between %s and %s", o.Lifetime, credential.MinLifetime, credential.MaxLifetime)
	}
	o.Publish = func(ctx context.Context, hub *rest.Config, expires time.Time) error {
		return annotate(ctx, hub, resource, namespace, name, v1alpha1.AnnotationTokenExpires, expires.UTC().Format(time.RFC3339))
	}
	renewer, hub := credential.New(ctx, hub, o)
	if renewer != nil {
		metrics.MustRegister(renewer)
		if err := renewer.Join(ctx); err != nil {
			o.Logger.Error("failed to exchange the join token; retrying", "err", err)
		}
		go renewer.Run(ctx)
	}
	return hub, nil
}

// renewToken keeps the agent's token for the hub valid until ctx is done, and returns a hub config that always
// uses the current token. It saves the token in a Secret in the tenant cluster, so that it survives a restart,
// and records the expiry on the agent's Lease for "fairlead check".
func (o *AgentOptions) renewToken(ctx context.Context, tenant, hub *rest.Config, metrics prometheus.Registerer) (*rest.Config, error) {
	secrets, err := corev1client.NewForConfig(tenant)
	if err != nil {
		return nil, err
	}
	return renewToken(ctx, hub, credential.Options{
		Load:  func() (*rest.Config, error) { return kubeclient.LoadConfig(o.HubKubeconfig, o.HubContext, "agent") },
		Store: credential.Secret{Client: secrets}, Lifetime: o.TokenLifetime, Logger: o.Logger,
	}, metrics, coordinationv1.SchemeGroupVersion.WithResource("leases"), o.HubNamespace, v1alpha1.AgentLease)
}

func (o *ProxyOptions) renewToken(ctx context.Context, hub *rest.Config, metrics prometheus.Registerer) (*rest.Config, error) {
	if o.TokenLifetime != 0 && o.StateDir == "" {
		return nil, errors.New("--token-lifetime: the renewed token must be saved; set --state-dir")
	}
	options := proxyCredential(o.Kubeconfig, o.Context, o.StateDir, o.Name, o.Logger)
	options.Lifetime = o.TokenLifetime
	return renewToken(ctx, hub, options, metrics, proxiesResource, "", o.Name)
}

func proxyCredential(kubeconfig, context, stateDir, name string, log *slog.Logger) credential.Options {
	return credential.Options{
		Load:  func() (*rest.Config, error) { return kubeclient.LoadConfig(kubeconfig, context, "proxy") },
		Store: tokenFile(stateDir, name), Logger: log,
	}
}

func tokenFile(stateDir, name string) credential.File {
	return credential.File(filepath.Join(stateDir, name+".token"))
}
