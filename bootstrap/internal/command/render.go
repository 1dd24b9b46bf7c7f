package command

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"fairlead.dev/fairlead/bootstrap/internal/address"
	"fairlead.dev/fairlead/bootstrap/internal/cluster"
	"fairlead.dev/fairlead/bootstrap/internal/render"
	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/yaml"
)

// serviceFlags holds the flags that adjust the rendered Services.
type serviceFlags struct {
	policy, class string
	annotations   []string
}

func (s *serviceFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&s.policy, "external-traffic-policy", "Local", "Local or Cluster")
	f.StringVar(&s.class, "class", "", "spec.loadBalancerClass of the Services")
	f.StringArrayVar(&s.annotations, "annotation", nil, "KEY=VALUE to set on the Services; can be repeated")
}

// options validates the flags with which "render" and "publish" adjust the LoadBalancer Services of the
// cluster's API, and converts them to render.Options.
func (s *serviceFlags) options() (render.Options, error) {
	o := render.Options{TrafficPolicy: corev1.ServiceExternalTrafficPolicy(s.policy), Class: s.class, Annotations: map[string]string{}}
	for _, a := range s.annotations {
		key, value, ok := strings.Cut(a, "=")
		if !ok || len(validation.IsQualifiedName(key)) > 0 {
			return o, fmt.Errorf("--annotation is %q: use KEY=VALUE, such as fairlead.dev/target-type=Pod", a)
		}
		o.Annotations[key] = value
	}
	if s.class != "" && len(validation.IsQualifiedName(s.class)) > 0 {
		return o, fmt.Errorf("--class is %q: use a name such as fairlead.dev/default", s.class)
	}
	return o, cluster.OneOf("--external-traffic-policy", s.policy, "Local", "Cluster")
}

// newRender returns the command "render", which writes the manifests of the API's Services for the installer or the
// user to apply.
func newRender(clouds Clouds) *cobra.Command {
	in := &invocation{clouds: clouds}
	var flags serviceFlags
	var dir string
	cmd := &cobra.Command{
		Use:   "render",
		Short: "Write the Services that own the API load balancers",
		Long: `Write the Services that own the API load balancers.

The command looks up the reserved addresses in the cloud. If you pass the addresses, it needs no
credentials and no network. It renders nothing if the load balancers are user-managed.`,
		Example: `  fairlead-bootstrap render --install-dir install --output-dir install/manifests
  fairlead-bootstrap render --platform generic --publish Internal --private-address 192.0.2.10`,
	}
	cmd.Flags().StringVar(&dir, "output-dir", "", "write one YAML file per Service to this directory instead of standard output")
	in.addDryRunFlag(cmd)
	in.addAddressFlags(cmd)
	flags.add(cmd)
	in.bind(cmd, "yaml", func(ctx context.Context) error {
		options, err := flags.options()
		if err != nil {
			return err
		}
		var addresses []address.Address
		if in.cluster.UserManaged {
			in.progress.Print("Nothing to render: the load balancers are user-managed")
		} else if addresses, err = in.addresses(ctx, address.Slots(in.cluster)); err != nil {
			return err
		}
		services, err := render.Services(in.cluster, addresses, options)
		if err != nil {
			return err
		}
		return in.printServices(services, dir)
	})
	cmd.MarkFlagsMutuallyExclusive("output", "output-dir")
	return cmd
}

// printServices outputs the result of "render": one file for each Service if dir is set, and otherwise YAML
// documents or a JSON List on standard output.
func (in *invocation) printServices(services []*corev1.Service, dir string) error {
	items, files := []any{}, map[string][]byte{}
	var documents [][]byte
	for _, s := range services {
		object, err := runtime.DefaultUnstructuredConverter.ToUnstructured(s)
		if err != nil {
			return err
		}
		delete(object, "status")
		if files[s.Name], err = yaml.Marshal(object); err != nil {
			return err
		}
		items, documents = append(items, object), append(documents, files[s.Name])
	}
	switch {
	case dir != "":
		if err := in.writeManifests(dir, files); err != nil {
			return fmt.Errorf("%w: set --output-dir to an existing, writable directory", err)
		}
		return nil
	case in.output == "json":
		return in.printJSON(map[string]any{"apiVersion": "v1", "kind": "List", "items": items})
	}
	_, err := in.cmd.OutOrStdout().Write(bytes.Join(documents, []byte("---\n")))
	return err
}

// writeManifests writes the manifests, which are keyed by Service name, and removes those of an
// earlier run, so that a stale file cannot publish an internal cluster. It stages all files before
// it replaces any.
func (in *invocation) writeManifests(dir string, manifests map[string][]byte) error {
	var steps []func() error
	var messages []string
	for _, name := range []string{render.ExternalName, render.InternalName, render.MachineConfigName} {
		path := filepath.Join(dir, "99_fairlead-"+name+".yaml")
		old, err := os.Lstat(path)
		switch {
		case err == nil && old.IsDir():
			return fmt.Errorf("%s is a directory", path)
		case manifests[name] != nil:
			staged := path + ".tmp"
			_, err = os.Stat(dir)
			if !in.dryRun {
				defer os.Remove(staged)
				err = cmp.Or(err, os.WriteFile(staged, manifests[name], 0o644))
			}
			if err != nil {
				return err
			}
			steps, messages = append(steps, func() error { return os.Rename(staged, path) }), append(messages, "Wrote "+path)
		case err == nil:
			steps, messages = append(steps, func() error { return os.Remove(path) }), append(messages, "Removed "+path)
		}
	}
	for i, step := range steps {
		if !in.dryRun {
			if err := step(); err != nil {
				return err
			}
		}
		in.progress.Print(messages[i], in.dryRunSuffix())
	}
	return nil
}
