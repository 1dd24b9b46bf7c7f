package command

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/kube/apiretry"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/client-go/rest"
)

const (
	// defaultTimeout outlasts the restart of an API server.
	defaultTimeout = 3 * time.Minute
	// retryNoticeInterval limits the messages about failed requests.
	retryNoticeInterval = 10 * time.Second
)

// clusterFlags holds the flags that all commands accept, and is their source of client configurations.
type clusterFlags struct {
	kubeconfig, context             string
	tenantKubeconfig, tenantContext string
	timeout                         time.Duration
	// continuous is true if the command runs until it is interrupted. The timeout then limits each query.
	continuous bool
	// running is nil during shell completion.
	running *invocation
}

// invocation is one run of a command.
type invocation struct {
	cmd      *cobra.Command
	deadline time.Time

	mu         sync.Mutex
	lastNotice time.Time
	contacts   map[string]*apiretry.Contact
}

// addConnection adds the kubeconfig and --timeout flags to c. It also wraps c.RunE, which must already be set, to
// start the timeout and to explain two common errors: a timeout, and a context that is not a hub.
func (o *clusterFlags) addConnection(c *cobra.Command) {
	const unused = "; ignored by commands that need only the hub"
	f := c.Flags()
	f.StringVar(&o.kubeconfig, "kubeconfig", "", "path to the kubeconfig, usually the hub's (default: $KUBECONFIG or ~/.kube/config)")
	f.StringVar(&o.context, "context", "", "name of the kubeconfig context to use")
	f.StringVar(&o.tenantKubeconfig, "tenant-kubeconfig", "", "path to the tenant cluster's kubeconfig"+unused)
	f.StringVar(&o.tenantContext, "tenant-context", "", "name of the tenant cluster's kubeconfig context"+unused)
	f.DurationVar(&o.timeout, "timeout", defaultTimeout, "how long to wait for a result; failed API requests are retried until then")

	run := c.RunE
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if o.timeout <= 0 {
			return ExitError{2, fmt.Errorf("--timeout %s: must be greater than 0", o.timeout)}
		}

		o.running = &invocation{cmd: cmd, deadline: time.Now().Add(o.timeout), contacts: map[string]*apiretry.Contact{}}
		err := run(cmd, args)
		if err != nil && !o.continuous && o.running.timedOut() {
			fmt.Fprintf(cmd.ErrOrStderr(), "Timed out after %s. You can run the command again, with a longer --timeout.\n", o.timeout)
		}
		if isHubAPIMissing(err) {
			return ExitError{2, fmt.Errorf("this context is not a hub; select the hub with --context: %w", err)}
		}
		return err
	}
}

// isHubAPIMissing reports whether a request failed because the cluster lacks one of the hub's CRDs.
func isHubAPIMissing(err error) bool {
	var group string
	var kind *meta.NoKindMatchError
	var resource *meta.NoResourceMatchError
	switch {
	case errors.As(err, &kind):
		group = kind.GroupKind.Group
	case errors.As(err, &resource):
		group = resource.PartialResource.Group
	}
	return group == v1alpha1.GroupVersion.Group || group == clusterv1.GroupVersion.Group
}

func (o *clusterFlags) setDefaultTimeout(c *cobra.Command, timeout time.Duration) {
	o.timeout = timeout
	c.Flags().Lookup("timeout").DefValue = timeout.String()
}

func (o *clusterFlags) hasTenantCluster() bool {
	return o.tenantKubeconfig != "" || o.tenantContext != ""
}

// defaultToTenantCluster selects the tenant cluster if no flag selects a hub and there is no usable default.
func (o *clusterFlags) defaultToTenantCluster() {
	if o.kubeconfig != "" || o.context != "" || !o.hasTenantCluster() {
		return
	}
	if _, err := kubeclient.LoadConfig("", "", "cli"); err != nil {
		o.kubeconfig, o.context = o.tenantKubeconfig, o.tenantContext
	}
}

// loadWorkloadCluster is like load for the tenant cluster, which defaults to the cluster of --context.
func (o *clusterFlags) loadWorkloadCluster() (*rest.Config, string, error) {
	if o.hasTenantCluster() {
		return o.load(o.tenantKubeconfig, o.tenantContext)
	}
	return o.load(o.kubeconfig, o.context)
}

// load returns a configuration that retries failed requests, and the namespace of the kubeconfig context. Shell
// completion, during which o.running is nil, gets a short timeout and no retries instead.
func (o *clusterFlags) load(kubeconfig, contextName string) (*rest.Config, string, error) {
	cfg, namespace, err := kubeclient.LoadConfigAndNamespace(kubeconfig, contextName, "cli")
	if err != nil {
		return nil, "", err
	}
	if o.running == nil {
		cfg.Timeout = completionTimeout
		return cfg, namespace, nil
	}

	command := apiretry.Command{
		Context: o.queryContext,
		OnRetry: func(err error) { o.running.reportRetry(cfg.Host, err) },
	}
	if !o.running.cmd.Flags().Changed("timeout") {
		command.Contact = o.running.contactWith(cfg.Host)
	}
	return apiretry.WithRetries(cfg, command), namespace, nil
}

// queryContext returns a context that ends with --timeout or an interrupt.
func (o *clusterFlags) queryContext() (context.Context, context.CancelFunc) {
	if o.continuous {
		return context.WithTimeout(o.running.cmd.Context(), o.timeout)
	}
	return context.WithDeadline(o.running.cmd.Context(), o.running.deadline)
}

func (i *invocation) timedOut() bool { return !time.Now().Before(i.deadline) }

func (i *invocation) reportRetry(server string, err error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if time.Since(i.lastNotice) >= retryNoticeInterval {
		i.lastNotice = time.Now()
		output.NewPrinter(i.cmd.ErrOrStderr()).Line("Waiting for %s: %v", server, err)
	}
}

// contactWith returns the Contact that all of this command's clients for server share. Retries use it to tell a wrong
// address from an API server that is restarting.
func (i *invocation) contactWith(server string) *apiretry.Contact {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.contacts[server] == nil {
		i.contacts[server] = &apiretry.Contact{}
	}
	return i.contacts[server]
}
