package command

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/bootstrap/internal/address"
	"fairlead.dev/fairlead/bootstrap/internal/cluster"
	"fairlead.dev/fairlead/bootstrap/internal/render"
	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
)

// external prepares "publish" and "unpublish": it connects to the cluster, and returns the description of the API's
// public Service. It sets the cluster's mode to External, so that this also works for a cluster that was installed
// without public access.
func (in *invocation) external(api *connection) (render.Target, error) {
	if in.cluster.UserManaged {
		return render.Target{}, errors.New("the load balancers are user-managed: change public access on your own load balancer")
	}
	in.cluster.Publish = cluster.External
	return render.Targets(in.cluster)[0], api.open()
}

func (in *invocation) dryRunOption() []string {
	if in.dryRun {
		return []string{metav1.DryRunAll}
	}
	return nil
}

func newPublish(clouds Clouds) *cobra.Command {
	in := &invocation{clouds: clouds}
	cmd := &cobra.Command{
		Use:   "publish",
		Short: "Add public access to the API of a running cluster",
		Long: `Create the Service external-lb, and wait until it is ready.

On a cloud, reserve the public address first with "reserve --publish External". Use the same
Service flags as for render. Afterward, update the public DNS record.`,
		Example: "  fairlead-bootstrap publish --public-address 203.0.113.10",
	}
	var flags serviceFlags
	api := in.addKubeFlags(cmd)
	in.addDryRunFlag(cmd)
	in.addAddressFlags(cmd)
	flags.add(cmd)
	return in.bind(cmd, "table", func(ctx context.Context) error {
		options, err := flags.options()
		if err != nil {
			return err
		}
		target, err := in.external(api)
		if err != nil {
			return err
		}
		addresses, err := in.addresses(ctx, slices.DeleteFunc(address.Slots(in.cluster), func(s address.Slot) bool { return s.Scope != address.Public }))
		if err != nil {
			return err
		}
		service, err := render.Service(in.cluster, target, addresses, options)
		if err != nil {
			return err
		}
		if err := api.checkPublicAddresses(ctx, target.Namespace, addresses); err != nil {
			return err
		}
		body, err := json.Marshal(service)
		if err != nil {
			return err
		}
		if _, err := api.CoreV1().Services(target.Namespace).Patch(ctx, target.Name, types.ApplyPatchType, body, metav1.PatchOptions{FieldManager: "fairlead-bootstrap", DryRun: in.dryRunOption()}); apierrors.IsConflict(err) {
			return fmt.Errorf(`the Service %s/%s exists with other settings: use the flags that it was rendered with, or run "unpublish" first: %w`, target.Namespace, target.Name, err)
		} else if err != nil {
			return fmt.Errorf("failed to apply Service %s/%s: %w", target.Namespace, target.Name, err)
		}
		in.progress.Printf("Applied Service %s/%s%s", target.Namespace, target.Name, in.dryRunSuffix())
		state := []serviceState{{Namespace: target.Namespace, Name: target.Name}}
		if in.dryRun {
			return in.print(map[string]any{"dryRun": true, "services": state}, nil)
		}
		return in.wait(ctx, api, state, readiness{endpoints: 1})
	})
}

// checkPublicAddresses keeps "publish" from breaking existing access to the API. It fails if a requested address
// belongs to the internal Service, or if the public Service already has another address, whose clients would be cut
// off.
func (c *connection) checkPublicAddresses(ctx context.Context, namespace string, addresses []address.Address) error {
	list, err := c.CoreV1().Services(namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("failed to list the Services in namespace %s: %w", namespace, err)
	}
	for _, s := range list.Items {
		for _, host := range ingress(&s) {
			ip, err := netip.ParseAddr(host)
			requested := slices.ContainsFunc(addresses, func(a address.Address) bool { return a.IP == ip })
			switch {
			case err != nil: // AWS reports a hostname.
			case s.Name == render.InternalName && requested:
				return fmt.Errorf("%s is the address of Service %s/%s: set --public-address to an unused address", ip, namespace, s.Name)
			case s.Name == render.ExternalName && !requested:
				return fmt.Errorf(`the Service %s/%s has the address %s: to change it, run "unpublish" first`, namespace, s.Name, ip)
			}
		}
	}
	return nil
}

func newUnpublish(clouds Clouds) *cobra.Command {
	in := &invocation{clouds: clouds}
	cmd := &cobra.Command{
		Use:   "unpublish",
		Short: "Remove public access to the API of a running cluster",
		Long: `Delete the Service external-lb, and wait until its load balancer is gone. The address stays reserved.

The command first checks that the kubeconfig's server also answers at another address.`,
	}
	force := cmd.Flags().Bool("force", false, "continue even if that cuts off this kubeconfig")
	api := in.addKubeFlags(cmd)
	in.addDryRunFlag(cmd)
	return in.bind(cmd, "table", func(ctx context.Context) error {
		target, err := in.external(api)
		if err != nil {
			return err
		}
		services, name := api.CoreV1().Services(target.Namespace), target.Namespace+"/"+target.Name
		result := func(deleted bool) error {
			return in.print(map[string]any{"dryRun": in.dryRun, "namespace": target.Namespace, "name": target.Name, "deleted": deleted}, nil)
		}
		service, err := services.Get(ctx, target.Name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			// With the wrong profile, the API is still public through a Service in another namespace.
			if _, err := services.Get(ctx, render.InternalName, metav1.GetOptions{}); err != nil {
				return fmt.Errorf("found no API Services in namespace %s: %w; set --profile or --install-dir", target.Namespace, err)
			}
			in.progress.Printf("Nothing to unpublish: Service %s does not exist", name)
			return result(false)
		} else if err != nil {
			return fmt.Errorf("failed to read Service %s: %w", name, err)
		}
		cutOff := api.otherPath(ctx, service)
		if cutOff != nil && !*force {
			return fmt.Errorf("deleting Service %s could cut you off: %w. Use a kubeconfig whose server is the internal name, or set --force", name, cutOff)
		}
		if err := services.Delete(ctx, target.Name, metav1.DeleteOptions{DryRun: in.dryRunOption(), Preconditions: &metav1.Preconditions{UID: &service.UID}}); err != nil {
			return fmt.Errorf("failed to delete Service %s: %w", name, err)
		}
		in.progress.Printf("Deleted Service %s%s", name, in.dryRunSuffix())
		if in.dryRun || cutOff != nil {
			return result(true)
		}
		in.progress.Print("Waiting until its load balancer is gone")
		if err := wait.PollUntilContextCancel(ctx, pollInterval, true, func(ctx context.Context) (bool, error) {
			_, err := services.Get(ctx, target.Name, metav1.GetOptions{})
			return apierrors.IsNotFound(err), nil
		}); err != nil {
			return fmt.Errorf("the Service %s still exists, so the API may still be public: check its finalizers and the Service controller: %w", name, err)
		}
		return result(true)
	})
}

// otherPath keeps "unpublish" from locking the user out by deleting the public Service s. It returns nil if the
// kubeconfig's server name also resolves to an address that does not belong to s, and the API is ready there.
func (c *connection) otherPath(ctx context.Context, s *corev1.Service) error {
	var public []string
	for _, host := range ingress(s) {
		found, err := net.DefaultResolver.LookupHost(ctx, host)
		if err != nil {
			return err
		}
		public = append(public, found...)
	}
	own, err := net.DefaultResolver.LookupHost(ctx, c.host)
	if err != nil {
		return err
	}
	for _, a := range own {
		if !slices.Contains(public, a) && c.readyz(ctx, a, c.port) == nil {
			return nil
		}
	}
	return fmt.Errorf("%s answers at no address other than %s", c.host, describe(public))
}
