package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/kube/credential"
	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/util/validation"
)

// The values of --install.
const (
	installSystemd   = "systemd"
	installStaticPod = "static-pod"
)

type proxyJoinOptions struct {
	name, kubeconfig   string
	install, zone      string
	image, manifestDir string
}

func newProxyJoinCommand() *cobra.Command {
	var o proxyJoinOptions
	c := &cobra.Command{
		Use:   "join",
		Short: "Connect this host to the hub with a join token",
		Long: `Read a token of "fairlead token create proxy" from standard input, check that the hub accepts it,
and write the proxy's kubeconfig. A running proxy picks up the new token.

With --install, also set the host up to start the proxy now and at every boot, even without the hub:

  systemd      Copy this program to /usr/local/bin, turn IPv4 forwarding on, and enable the unit fairlead-proxy.
  static-pod   Write a static Pod that runs --image.

Otherwise, start the proxy before the token expires. With --token-lifetime, it then uses up the token
and renews its own credentials.`,
		Example: "  kubectl fairlead token create proxy lb-1 --pool control-planes | ssh root@lb-1 fairlead proxy join --install=systemd",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return o.run(cmd.Context(), cmd.InOrStdin(), cmd.OutOrStdout())
		},
	}
	host, _ := os.Hostname() // If this fails, the user must set --name.
	f := c.Flags()
	f.StringVar(&o.name, "name", host, "name of this proxy")
	f.StringVar(&o.kubeconfig, "kubeconfig", install.HostKubeconfig, "path of the kubeconfig to write")
	f.StringVar(&o.install, "install", "", "how this host starts the proxy: systemd or static-pod (default: only write the kubeconfig)")
	f.StringVar(&o.zone, "zone", "", "topology zone of this host (only with --install)")
	f.StringVar(&o.image, "image", "", "Fairlead's container image (only with --install=static-pod)")
	f.StringVar(&o.manifestDir, "manifest-dir", install.DefaultManifestDir, "the kubelet's staticPodPath (only with --install=static-pod)")
	return c
}

func (o *proxyJoinOptions) validate() error {
	switch {
	case o.install != "" && o.install != installSystemd && o.install != installStaticPod:
		return fmt.Errorf("--install: unknown value %q; use systemd or static-pod", o.install)
	case o.install == installStaticPod && o.image == "":
		return errors.New("--install=static-pod: set --image to the image that the hub's manager runs")
	case o.install != installStaticPod && o.image != "":
		return errors.New("--image: only a static Pod has an image; add --install=static-pod")
	case o.install == "" && o.zone != "":
		return errors.New("--zone: needs --install; otherwise, pass the zone to the proxy itself")
	case len(validation.IsValidLabelValue(o.zone)) > 0:
		return fmt.Errorf("--zone: %q is not a valid label value; use the value of the Nodes' label topology.kubernetes.io/zone", o.zone)
	case o.install != "" && o.kubeconfig != install.HostKubeconfig:
		return fmt.Errorf("--kubeconfig: an installed proxy reads %s; omit the flag", install.HostKubeconfig)
	}
	return nil
}

// run joins the hub with the token that it reads from in, and reports each step to out.
func (o *proxyJoinOptions) run(ctx context.Context, in io.Reader, out io.Writer) error {
	if err := o.validate(); err != nil {
		return err
	}
	kubeconfig, token, err := o.redeem(ctx, in)
	if err != nil {
		return err
	}
	progress := func(step string) { fmt.Fprintf(out, "✓ %s.\n", step) }

	if o.install == "" {
		if err := credential.File(o.kubeconfig).Save(ctx, string(kubeconfig)); err != nil {
			return fmt.Errorf("writing the kubeconfig: %w", err)
		}
		progress(fmt.Sprintf("Wrote %s. Unless the proxy is running, start it before %s", o.kubeconfig, token.Expires.UTC().Format(time.RFC3339)))
		return nil
	}

	host := &install.Host{
		Name:       o.name,
		Pool:       credential.ProxyPool(kubeconfig),
		Zone:       o.zone,
		Kubeconfig: kubeconfig,
		Progress:   progress,
	}
	if host.Pool == "" {
		return errors.New("the token names no pool; create it with the kubectl plugin of this version")
	}
	if o.install == installStaticPod {
		return host.InstallStaticPod(o.manifestDir, o.image)
	}
	program, err := os.Executable()
	if err != nil {
		return fmt.Errorf("finding this program: %w", err)
	}
	return host.InstallUnit(ctx, program)
}

// redeem reads a join token, and checks that it is for this proxy and that the hub accepts it.
func (o *proxyJoinOptions) redeem(ctx context.Context, in io.Reader) (kubeconfig []byte, token credential.Token, err error) {
	text, err := io.ReadAll(io.LimitReader(in, 1<<20))
	if err != nil {
		return nil, token, fmt.Errorf("reading the join token: %w", err)
	}

	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	kubeconfig, token, err = credential.Redeem(ctx, string(text))
	if err == nil && (token.Namespace != v1alpha1.ProxyNamespace || token.Name != o.name) {
		err = fmt.Errorf("the token is for %s/%s; create one with kubectl fairlead token create proxy %s --pool POOL, or set --name",
			token.Namespace, token.Name, o.name)
	}
	return kubeconfig, token, err
}
