package command

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"fairlead.dev/fairlead/internal/cli/check"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/kube/minversion"
	"github.com/spf13/cobra"
)

// runPre runs "fairlead check --pre". It checks the cluster as a future tenant if a tenant flag selects it, and
// otherwise as a future hub.
func (o *checkFlags) runPre(cmd *cobra.Command) (passed bool, err error) {
	if err := o.checkOutput(); err != nil {
		return false, err
	}
	cluster, err := o.connectCluster()
	if err != nil {
		return false, err
	}
	role := minversion.Hub
	if o.hasTenantCluster() {
		role = minversion.Tenant
	}

	ctx, cancel := o.queryContext()
	defer cancel()
	r, err := check.Pre(ctx, cluster.Client, cluster.Config, role)
	if r == nil {
		return false, err
	}
	return r.OK, errors.Join(err, o.print(cmd, r, r.WriteText))
}

// checkBeforeJoin fails if a cluster cannot be a tenant. It only warns about checks that could not
// run, so that an unrelated API does not block an upgrade of the agent.
func checkBeforeJoin(ctx context.Context, cluster *install.Cluster, progress func(string)) error {
	r, err := check.Pre(ctx, cluster.Client, cluster.Config, minversion.Tenant)
	if r == nil {
		return err
	}

	var failures []error
	for _, c := range r.Checks {
		// The printer escapes control characters in the cluster's texts.
		var line strings.Builder
		output.NewPrinter(&line).Line("%s: %s. %s", c.Object, c.Message, c.Fix)
		text := strings.TrimSpace(line.String())

		if c.State == output.Broken {
			failures = append(failures, errors.New(text))
		} else if c.Fix != "" {
			progress("Warning: " + text)
		}
	}
	if len(failures) > 0 {
		return fmt.Errorf("the cluster cannot join, and nothing was changed:\n%w", errors.Join(failures...))
	}
	return nil
}
