package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"fairlead.dev/fairlead/bootstrap/internal/address"
	"fairlead.dev/fairlead/bootstrap/internal/check"
	"fairlead.dev/fairlead/bootstrap/internal/cluster"
	"github.com/spf13/cobra"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func newCheck(clouds Clouds) *cobra.Command {
	in := &invocation{clouds: clouds}
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Find problems that keep the Services from serving the API",
		Long: `Check the addresses, the network, the control plane nodes, the Services' selectors and the Service
controller. The command prints all findings, and exits with status 1 if any is an error.`,
		Example: "  fairlead-bootstrap check --install-dir install --kubeconfig install/auth/kubeconfig",
	}
	cloudOnly := cmd.Flags().Bool("pre", false, "skip the checks that need a running cluster, before the installation")
	api := in.addKubeFlags(cmd)
	in.addAddressFlags(cmd)
	return in.bind(cmd, "table", func(ctx context.Context) error {
		state := check.State{Cluster: in.cluster}
		if in.cluster.UserManaged {
			in.progress.Print("Nothing to check: the load balancers are user-managed")
			return in.print(map[string]any{"findings": []check.Finding{}}, nil)
		}
		if err := in.readCloud(ctx, &state); err != nil {
			return err
		}
		if *cloudOnly && len(state.Addresses) == 0 {
			return errors.New("nothing to check without a cluster: set --private-address and --public-address, or describe the cloud")
		}
		if !*cloudOnly {
			if err := api.read(ctx, &state); err != nil {
				return fmt.Errorf("failed to read the cluster: %w. Set --kubeconfig, or --pre before the installation", err)
			}
		}
		findings, failed := check.Run(state), false
		rows := [][]string{{"SEVERITY", "OBJECT", "PROBLEM"}}
		for _, f := range findings {
			rows, failed = append(rows, []string{string(f.Severity), f.Object, f.Message}), failed || f.Severity == check.Error
		}
		if len(findings) == 0 {
			in.progress.Print("No problems found")
		}
		if err := in.print(map[string]any{"findings": findings}, rows); err != nil || !failed {
			return err
		}
		return errors.New("the cluster has problems")
	})
}

// readCloud collects the cloud's part of the input for "check": the state of the reserved addresses and, for an
// internal cluster on Azure, whether its subnet has outbound access. On the generic platform, it uses the addresses
// that the user passed.
func (in *invocation) readCloud(ctx context.Context, s *check.State) (err error) {
	c := in.cluster
	if c.Platform == cluster.Generic {
		s.Addresses, err = in.givenAddresses()
		return err
	}
	m, err := in.manager(ctx)
	if err != nil {
		return err
	}
	if s.Addresses, err = m.Find(ctx, address.Slots(c)); err != nil {
		return err
	}
	// An internal load balancer takes away the default outbound access of its Azure targets.
	if cloud, ok := m.Cloud.(interface {
		HasOutbound(context.Context) (bool, error)
	}); ok && c.Publish == cluster.Internal {
		has, err := cloud.HasOutbound(ctx)
		if err != nil {
			return fmt.Errorf("failed to read subnet %s: %w", c.Subnet, err)
		}
		s.NoOutbound = !has
	}
	return nil
}

// read connects to the running cluster, and lists its Nodes, Pods and Services into s for "check".
func (c *connection) read(ctx context.Context, s *check.State) error {
	if err := c.open(); err != nil {
		return err
	}
	nodes, err := c.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	pods, podsErr := c.CoreV1().Pods("").List(ctx, metav1.ListOptions{})
	services, servicesErr := c.CoreV1().Services("").List(ctx, metav1.ListOptions{})
	if err := cmp.Or(podsErr, servicesErr); err != nil {
		return err
	}
	s.Running, s.Nodes, s.Pods, s.Services = true, nodes.Items, pods.Items, services.Items
	return nil
}
