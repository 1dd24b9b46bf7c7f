// Package install adds tenant clusters and proxy hosts to a hub, and removes them and the hub.
// Every operation can be repeated after a failure.
//
// The CLI, the Helm hooks and the manager's automatic joins use it. Start at Hub.Join, Hub.Leave and
// Hub.PrepareUninstall.
package install

import (
	"context"
	"errors"
	"fmt"
	"time"

	"fairlead.dev/fairlead/internal/kube/gatewayapi"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"fairlead.dev/fairlead/internal/kube/minversion"
	"fairlead.dev/fairlead/internal/util/backoff"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	fieldManager   = "fairlead-join"
	pollInterval   = 500 * time.Millisecond
	requestTimeout = 30 * time.Second
)

// Cluster is a connection to a hub or a tenant cluster.
type Cluster struct {
	client.Client
	Config *rest.Config
	// UID is the UID of the kube-system namespace, which identifies the cluster.
	UID string
}

// Connect returns a Cluster, or an error if the cluster is unreachable.
func Connect(ctx context.Context, cfg *rest.Config) (*Cluster, error) {
	cfg = rest.CopyConfig(cfg)
	cfg.Timeout = requestTimeout
	return ConnectWithoutTimeout(ctx, cfg)
}

// ConnectWithoutTimeout is like Connect, for a configuration that limits and retries requests itself.
func ConnectWithoutTimeout(ctx context.Context, cfg *rest.Config) (*Cluster, error) {
	return connect(ctx, cfg, gatewayapi.NewClient)
}

// connect creates a client with newClient, and reads the UID of kube-system, which both tests the connection and
// identifies the cluster.
func connect(ctx context.Context, cfg *rest.Config, newClient client.NewClientFunc) (*Cluster, error) {
	scheme, err := kubeclient.Scheme()
	if err != nil {
		return nil, err
	}

	c, err := newClient(cfg, client.Options{Scheme: scheme, FieldOwner: fieldManager})
	if err != nil {
		return nil, fmt.Errorf("connecting to %s: %w", cfg.Host, err)
	}

	system := &corev1.Namespace{}
	if err := c.Get(ctx, client.ObjectKey{Name: metav1.NamespaceSystem}, system); err != nil {
		return nil, fmt.Errorf("connecting to %s: %w", cfg.Host, err)
	}
	return &Cluster{Client: c, Config: cfg, UID: string(system.UID)}, nil
}

// checkVersion fails if the cluster is too old for role.
func (c *Cluster) checkVersion(ctx context.Context, role minversion.Role) error {
	version, err := minversion.ServerVersion(ctx, c.Config)
	if err != nil {
		return err
	}
	return role.CheckVersion(version)
}

// Hub performs the operations of a hub administrator.
type Hub struct {
	*Cluster
	// Server is the URL at which agents and proxies reach the hub. It defaults to the one in Config.
	Server string
	// ProxyURL is the HTTP proxy through which they reach it, or "none". Without Server, it defaults to the one in Config.
	ProxyURL string
	// Progress receives a sentence for each step, and whenever the reason for waiting changes.
	Progress func(string)

	// dns replaces net.DefaultResolver in tests.
	dns Resolver
}

func (h *Hub) progress(format string, args ...any) { h.Progress(fmt.Sprintf(format, args...)) }

// wait polls check until it returns nil or ctx ends. check's error says what is still missing. The user sees it as
// progress whenever it changes, and in the error after a timeout.
func (h *Hub) wait(ctx context.Context, what string, check func() error) error {
	last := errors.New("no answer")
	for {
		err := check()
		if err == nil {
			return nil
		}
		if ctx.Err() == nil && err.Error() != last.Error() {
			last = err
			h.progress("Waiting for %s: %v", what, err)
		}
		if !backoff.Sleep(ctx, pollInterval) {
			return fmt.Errorf("timed out waiting for %s: %w", what, last)
		}
	}
}
