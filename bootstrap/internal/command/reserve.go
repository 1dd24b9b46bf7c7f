package command

import (
	"cmp"
	"context"

	"fairlead.dev/fairlead/bootstrap/internal/address"
	"fairlead.dev/fairlead/bootstrap/internal/cluster"
	"github.com/spf13/cobra"
)

// report is the JSON output of reserve and release, and the format of --addresses-file.
type report struct {
	DryRun    bool             `json:"dryRun,omitempty"`
	Addresses []address.Change `json:"addresses"`
}

// newReserve returns the command "reserve". It runs before the installation, so that the Services and DNS records
// can refer to the API's addresses before any load balancer exists.
func newReserve(clouds Clouds) *cobra.Command {
	in := &invocation{clouds: clouds}
	cmd := &cobra.Command{
		Use:   "reserve",
		Short: "Reserve the static addresses of the API load balancers",
		Long: `Reserve the static addresses of the API load balancers.

The addresses are named INFRA_ID-rsvd-{public,private}-ipv{4,6}. Existing addresses with these
names are checked and kept. The cluster's subnets must already exist.`,
		Example: `  fairlead-bootstrap reserve --install-dir install -o json >addresses.json
  fairlead-bootstrap reserve --platform gcp --infra-id demo --gcp-project example --region europe-west1 --subnet nodes`,
	}
	in.addDryRunFlag(cmd)
	return in.bind(cmd, "table", func(ctx context.Context) error {
		switch {
		case in.cluster.UserManaged:
			in.progress.Print("Nothing to reserve: the load balancers are user-managed")
			return in.printChanges(nil)
		case in.cluster.Platform == cluster.Generic:
			in.progress.Print("Nothing to reserve on the generic platform: choose addresses from your pool and pass them to render")
			return in.printChanges(nil)
		}
		m, err := in.manager(ctx)
		if err != nil {
			return err
		}
		changes, err := m.Reserve(ctx, address.Slots(in.cluster))
		if err != nil {
			return err
		}
		return in.printChanges(changes)
	})
}

// newRelease returns the command "release", which undoes "reserve" after the API's Services are deleted.
func newRelease(clouds Clouds) *cobra.Command {
	in := &invocation{clouds: clouds}
	cmd := &cobra.Command{
		Use:   "release",
		Short: "Release the addresses that reserve created",
		Long: `Release the addresses that reserve created, for all publishing modes and IP families.

Addresses that someone else created are kept. If an address is in use, nothing is released:
delete the Services first, and wait until their load balancers are gone.`,
		Example: "  fairlead-bootstrap release --install-dir install --dry-run",
	}
	in.addDryRunFlag(cmd)
	return in.bind(cmd, "table", func(ctx context.Context) error {
		var changes []address.Change
		if in.cluster.Platform != cluster.Generic {
			m, err := in.manager(ctx)
			if err != nil {
				return err
			}
			if changes, err = m.Release(ctx, address.AllSlots()); err != nil {
				return err
			}
		}
		if len(changes) == 0 {
			in.progress.Print("Nothing to release: the cluster has no reserved addresses")
		}
		return in.printChanges(changes)
	})
}

func (in *invocation) printChanges(changes []address.Change) error {
	rows := [][]string{{"NAME", "ADDRESS", "SUBNET", "ACTION"}}
	for _, c := range changes {
		ip := "-"
		if c.IP.IsValid() {
			ip = c.IP.String()
		}
		rows = append(rows, []string{c.Name, ip, cmp.Or(c.Subnet, "-"), string(c.Action) + in.dryRunSuffix()})
	}
	return in.print(report{in.dryRun, append([]address.Change{}, changes...)}, rows)
}

func (in *invocation) dryRunSuffix() string {
	if in.dryRun {
		return " (dry run)"
	}
	return ""
}
