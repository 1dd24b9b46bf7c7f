package command

import (
	"context"
	"errors"

	"fairlead.dev/fairlead/internal/cli/explain"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"github.com/spf13/cobra"
)

// remoteHubFlags select the hub when --kubeconfig points to a separate management cluster.
type remoteHubFlags struct {
	kubeconfig, context, namespace string
}

func (o *remoteHubFlags) add(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&o.kubeconfig, "hub-kubeconfig", "", "path to the hub's kubeconfig, if --kubeconfig points to a separate management cluster")
	f.StringVar(&o.context, "hub-context", "", "name of the context to use in --hub-kubeconfig")
	f.StringVar(&o.namespace, "hub-namespace", "", "the management cluster's namespace in the hub (default: the namespace in --hub-kubeconfig)")
}

// read serves "explain loadbalancer" in a Cluster API management cluster that is separate from the hub, and has
// only a copy of the status. It reads that cluster's namespace in the hub, so that the command can also check
// the hub's side. It returns nil if the flags name no hub.
func (o *remoteHubFlags) read(ctx context.Context, clusters *clusterFlags) (*explain.RemoteHub, error) {
	if o.kubeconfig == "" && o.context == "" {
		if o.namespace != "" {
			return nil, errors.New("--hub-namespace requires --hub-kubeconfig")
		}
		return nil, nil
	}
	cfg, namespace, err := clusters.load(o.kubeconfig, o.context)
	if err != nil {
		return nil, err
	}
	if o.namespace != "" {
		namespace = o.namespace
	}
	scheme, err := kubeclient.Scheme()
	if err != nil {
		return nil, err
	}
	hub, err := inspect.NewHub(cfg, scheme)
	if err != nil {
		return nil, err
	}
	objects, err := hub.ReadNamespace(ctx, namespace)
	if err != nil {
		return nil, err
	}
	return &explain.RemoteHub{Objects: objects, Namespace: namespace}, nil
}
