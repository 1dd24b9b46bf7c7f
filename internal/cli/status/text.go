package status

import (
	"fmt"
	"io"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/cli/output"
)

// maxListedProblems is the maximum number of problems in the text output.
const maxListedProblems = 30

// Width selects the level of detail in an Overview's text output.
type Width int

const (
	// Narrow prints only the LoadBalancer totals.
	Narrow Width = iota
	// Wide also lists each LoadBalancer.
	Wide
)

// WriteText prints the overview, starting with the problems. now is the hub's time.
func (v *Overview) WriteText(w io.Writer, now time.Time, width Width) error {
	p := output.NewPrinter(w)
	if len(v.Problems) == 0 {
		p.Line("No problems.")
	}
	for i, x := range v.Problems {
		if i == maxListedProblems {
			p.Line("  and %d more; use -o json to list all", len(v.Problems)-i)
			break
		}
		text := x.Message
		if x.Reason != "" {
			text = x.Reason + ": " + x.Message
		}
		p.Line("%s %s: %s%s", x.State.Symbol(), x.Object, text, output.FormatSince(now, x.State, x.Since))
	}
	p.Line("")
	t := v.Totals
	p.Line("LoadBalancers: %d, %d ready (%d degraded), %d waiting, %d not ready, %d being deleted", t.Total, t.Ready, t.Degraded, t.Waiting, t.NotReady, t.Deleting)
	if r := v.Routes; r.Total > 0 {
		p.Line("Routes: %d, %d ready (%d degraded), %d waiting, %d not ready", r.Total, r.Ready, r.Degraded, r.Waiting, r.NotReady)
	}
	var tenants, pools, proxies, lbs [][]string
	for _, x := range v.Tenants {
		tenants = append(tenants, []string{x.Name, x.Namespace, x.Ready, x.Agent, fmt.Sprint(x.LoadBalancers), fmt.Sprint(x.Addresses), x.Targets})
	}
	for _, x := range v.Pools {
		pools = append(pools, []string{x.Name, fmt.Sprint(x.Free), fmt.Sprint(x.Allocated), fmt.Sprint(x.Releasing)})
	}
	for _, x := range v.Proxies {
		proxies = append(proxies, []string{x.Name, x.Pool, x.State.Symbol() + " " + x.Text, x.Dataplane, fmt.Sprint(x.Frontends), x.AppliedResourceVersion})
	}
	p.Table("TENANT NAMESPACE READY AGENT LOADBALANCERS ADDRESSES TARGETS", tenants)
	p.Table("POOL FREE ALLOCATED RELEASING", pools)
	p.Table("PROXY POOL STATE DATAPLANE FRONTENDS APPLIED", proxies)
	if width == Wide {
		for _, x := range v.Lines {
			lbs = append(lbs, []string{x.Namespace, x.Name, x.State.Symbol(), x.Address, x.Class, x.Origin, x.Reason})
		}
		p.Table("NAMESPACE LOADBALANCER STATE ADDRESS CLASS ORIGIN REASON", lbs)
	}
	if len(v.Forbidden) > 0 {
		p.Line("")
		p.Line("No permission to list: %s", strings.Join(v.Forbidden, ", "))
	}
	return p.Err()
}
