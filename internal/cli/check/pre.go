package check

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/kube/gatewayapi"
	"fairlead.dev/fairlead/internal/kube/minversion"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// areaCluster holds the prerequisites of both hubs and tenants.
const areaCluster = "cluster"

// PreReport is the output of "check --pre".
type PreReport struct {
	Report
	// ReadyAs lists the roles for which no check has failed.
	ReadyAs []minversion.Role `json:"readyAs"`

	role minversion.Role
}

// WriteText prints the results of "fairlead check --pre", which runs before the installation, and concludes
// whether the cluster can be a hub or a tenant.
func (r *PreReport) WriteText(w io.Writer) error {
	if err := r.Report.WriteText(w); err != nil {
		return err
	}

	p := output.NewPrinter(w)
	switch {
	case slices.ContainsFunc(r.Checks, func(c Result) bool { return c.State == output.Waiting }):
		p.Line("The result is incomplete.")
	case len(r.ReadyAs) == 0:
		p.Line("Fix the failures before you install Fairlead in this cluster.")
	case r.role == minversion.Tenant:
		p.Line("This cluster can be a tenant.")
	case r.OK:
		p.Line("This cluster can be a hub or a tenant.")
	default:
		p.Line("This cluster can be a tenant, but is not ready to be a hub.")
	}
	return p.Err()
}

// preflight reads a cluster before the installation.
type preflight struct {
	client.Client
	version           string
	inspectGatewayAPI func(context.Context) (gatewayapi.Installation, error)
}

// prerequisite is one line of a PreReport.
type prerequisite struct {
	area, object string
	check        func(context.Context) (Result, error)
}

// Pre checks whether a cluster can have a role, and changes nothing. The checks for a hub include
// those for a tenant. With an error, the report is incomplete, or nil if the cluster is unreachable.
func Pre(ctx context.Context, c client.Client, cfg *rest.Config, role minversion.Role) (*PreReport, error) {
	version, err := minversion.ServerVersion(ctx, cfg)
	if err != nil {
		return nil, err
	}
	p := &preflight{
		Client:            c,
		version:           version,
		inspectGatewayAPI: func(ctx context.Context) (gatewayapi.Installation, error) { return gatewayapi.Inspect(ctx, cfg) },
	}
	return p.run(ctx, role)
}

// prerequisites lists the checks of "fairlead check --pre" for a role. A hub gets those of a tenant, plus those for
// running proxies.
func (p *preflight) prerequisites(role minversion.Role) []prerequisite {
	common := []prerequisite{
		{areaCluster, "Kubernetes", p.versionFor(minversion.Tenant)},
		{areaCluster, "permissions", p.permissions},
		{areaCluster, "nodes", p.nodes},
		{areaCluster, "other load balancers", p.otherLoadBalancers},
		{areaCluster, "network plugin", p.networkPlugin},
		{areaCluster, "kube-proxy", p.kubeProxy},
		{areaCluster, "NetworkPolicies", p.networkPolicies},
		{areaCluster, "OpenShift", p.openShift},
		{areaCluster, "Gateway API", p.gatewayAPI},
	}
	if role == minversion.Tenant {
		return common
	}
	return append(common,
		prerequisite{areaHub, "Kubernetes", p.versionFor(minversion.Hub)},
		prerequisite{areaHub, "kernels", p.kernels},
		prerequisite{areaHub, "Cilium", p.ciliumSettings},
		prerequisite{areaHub, "Pod security", p.podSecurity},
	)
}

// run evaluates all prerequisites concurrently, and concludes whether the cluster can be a hub or a tenant. The
// report is usable even with an error.
func (p *preflight) run(ctx context.Context, role minversion.Role) (*PreReport, error) {
	all := p.prerequisites(role)
	results := make([]Result, len(all))
	err := runParallel(len(all), func(i int) (err error) {
		results[i], err = all[i].evaluate(ctx)
		return err
	})

	hasFailed := func(area string) bool {
		return slices.ContainsFunc(results, func(c Result) bool { return c.Area == area && c.State.IsFailing() })
	}
	r := &PreReport{Report: Report{Checks: results, Now: time.Now()}, ReadyAs: []minversion.Role{}, role: role}
	r.OK = !hasFailed(areaCluster) && !hasFailed(areaHub)
	if r.OK && role == minversion.Hub {
		r.ReadyAs = append(r.ReadyAs, minversion.Hub)
	}
	if !hasFailed(areaCluster) {
		r.ReadyAs = append(r.ReadyAs, minversion.Tenant)
	}
	return r, err
}

// evaluate runs one check of "fairlead check --pre". A missing permission gives a Skipped result. Any other error
// gives a Waiting result and is also returned, so that the report shows what was not checked.
func (p prerequisite) evaluate(ctx context.Context) (Result, error) {
	c, err := p.check(ctx)
	switch {
	case apierrors.IsForbidden(err):
		c = Result{State: output.Skipped, Message: err.Error(), Fix: useAdministrator}
		err = nil
	case err != nil:
		c = Result{State: output.Waiting, Message: "not checked: " + err.Error(), Fix: "Run fairlead check --pre again."}
		err = fmt.Errorf("checking %s: %w", p.object, err)
	}
	c.Area, c.Object = p.area, p.object
	return c, err
}
