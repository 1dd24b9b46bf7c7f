package command

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"fairlead.dev/fairlead/bootstrap/internal/cluster"
	"fairlead.dev/fairlead/internal/kube/kubeclient"
	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
)

const (
	// dialTimeout is shared among the addresses of a name. During the installation, one of them does
	// not answer.
	dialTimeout    = 6 * time.Second
	requestTimeout = 20 * time.Second
)

// connection is the caller's access to the cluster.
type connection struct {
	kubeconfig, context string

	kubernetes.Interface
	config *rest.Config
	// host and port are those of the kubeconfig's server.
	host string
	port int32
}

// addKubeFlags adds the flags of commands that use a running cluster. Without an install directory,
// such commands assume kubeadm on the generic platform.
func (in *invocation) addKubeFlags(cmd *cobra.Command) *connection {
	c := &connection{}
	cmd.Flags().StringVar(&c.kubeconfig, "kubeconfig", "", "kubeconfig of the cluster (default: $KUBECONFIG or ~/.kube/config)")
	cmd.Flags().StringVar(&c.context, "context", "", "name of the kubeconfig context to use")
	in.defaultPlatform = cluster.Generic
	return c
}

// open loads the kubeconfig and creates the client. It also records the server's host and port, which readyz and
// otherPath need to test individual addresses.
func (c *connection) open() (err error) {
	if c.config, err = kubeclient.LoadConfig(c.kubeconfig, c.context, "bootstrap"); err != nil {
		return fmt.Errorf("%w: set --kubeconfig", err)
	}
	server, err := url.Parse(c.config.Host)
	if err != nil {
		return fmt.Errorf("the kubeconfig's server is invalid: %w", err)
	}
	port, _ := strconv.ParseUint(cmp.Or(server.Port(), "443"), 10, 16) // url.Parse accepts only digits.
	c.port = int32(port)
	c.host, c.config.Timeout, c.config.Dial = server.Hostname(), requestTimeout, (&net.Dialer{Timeout: dialTimeout}).DialContext
	c.Interface, err = kubernetes.NewForConfig(c.config)
	return err
}

// readyz tests whether an API server is ready behind one address, such as that of a load balancer. It requests
// /readyz on a new connection. It verifies the certificate against the kubeconfig's server name, because the
// certificate may not list the address.
func (c *connection) readyz(ctx context.Context, host string, port int32) error {
	config := rest.CopyConfig(c.config)
	config.ServerName, config.Timeout = cmp.Or(config.ServerName, c.host), dialTimeout
	client, err := rest.HTTPClientFor(config)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+net.JoinHostPort(host, fmt.Sprint(port))+"/readyz", nil)
	if err != nil {
		return err
	}
	req.Close = true
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	if resp.Body.Close(); resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s answered %s", req.URL, resp.Status)
	}
	return nil
}

// ingress returns the IP addresses and hostnames of a Service's load balancer.
func ingress(s *corev1.Service) (out []string) {
	for _, i := range s.Status.LoadBalancer.Ingress {
		out = append(out, cmp.Or(i.IP, i.Hostname))
	}
	return out
}
