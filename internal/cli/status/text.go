package status

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/cli/output"
)

// maxListedProblems is the maximum number of problems in the text output.
const maxListedProblems = 30

// maxListedLoadBalancers is the maximum number of LoadBalancers in the Narrow output.
const maxListedLoadBalancers = 20

// Width selects the level of detail in an Overview's text output.
type Width int

const (
	// Narrow lists the first LoadBalancers by the names that tenants know.
	Narrow Width = iota
	// Wide lists all LoadBalancers, with their names in the hub.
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
		p.Line("%s %s: %s%s", x.State.Symbol(), x.Name(), text, output.FormatSince(now, x.State, x.Since))
		if len(x.Affected) > 0 {
			p.Line("  This affects %s.", x.AffectedNames())
		}
		if x.Fix != "" {
			p.Line("  → %s", x.Fix)
		}
	}
	p.Line("")
	t := v.Totals
	p.Line("LoadBalancers: %d, %d ready (%d degraded), %d waiting, %d not ready, %d being deleted", t.Total, t.Ready, t.Degraded, t.Waiting, t.NotReady, t.Deleting)
	if r := v.Routes; r.Total > 0 {
		p.Line("Routes: %d, %d ready (%d degraded), %d waiting, %d not ready", r.Total, r.Ready, r.Degraded, r.Waiting, r.NotReady)
	}
	var pools, proxies, lbs [][]string
	for _, x := range v.Pools {
		pools = append(pools, []string{x.Name, fmt.Sprint(x.Free), fmt.Sprint(x.Allocated), fmt.Sprint(x.Releasing), fmt.Sprint(x.Reservations)})
	}
	for _, x := range v.Proxies {
		state := x.State.Symbol() + " " + x.Text
		proxies = append(proxies, []string{x.Name, x.Pool, state, x.Dataplane, formatCount(x.Frontends), formatCount(x.Announced)})
	}
	v.writeTenants(p)
	p.Table("POOL FREE ALLOCATED RELEASING RESERVATIONS", pools)
	p.Table("PROXY POOL STATE DATAPLANE FRONTENDS ANNOUNCED", proxies)
	if width == Wide {
		for _, x := range v.Lines {
			lbs = append(lbs, []string{x.Namespace, x.Name, x.State.Symbol(), x.Address, x.Class, x.Origin, x.Reason})
		}
		p.Table("NAMESPACE LOADBALANCER STATE ADDRESS CLASS ORIGIN REASON", lbs)
	} else {
		v.writeAddresses(p)
	}
	if len(v.Forbidden) > 0 {
		p.Line("")
		p.Line("No permission to list: %s", strings.Join(v.Forbidden, ", "))
	}
	return p.Err()
}

func (v *Overview) writeTenants(p *output.Printer) {
	header := "TENANT NAMESPACE READY AGENT VERSION LOADBALANCERS ADDRESSES TARGETS"
	hasTunnels := slices.ContainsFunc(v.Tenants, func(x TenantLine) bool { return x.Tunnel != "" })
	if hasTunnels {
		header += " TUNNEL"
	}

	var rows [][]string
	for _, x := range v.Tenants {
		row := []string{x.Name, x.Namespace, x.Ready, x.Agent, x.AgentVersion, fmt.Sprint(x.LoadBalancers), fmt.Sprint(x.Addresses), x.Targets}
		if hasTunnels {
			row = append(row, x.Tunnel)
		}
		rows = append(rows, row)
	}
	p.Table(header, rows)
}

// writeAddresses lists the first LoadBalancers, starting with those that have problems.
func (v *Overview) writeAddresses(p *output.Printer) {
	lines := slices.Clone(v.Lines)
	slices.SortStableFunc(lines, func(a, b LoadBalancerLine) int { return a.State.Compare(b.State) })

	var rows [][]string
	for _, x := range lines[:min(len(lines), maxListedLoadBalancers)] {
		state := x.State.Symbol() + " " + cmp.Or(x.Reason, "Ready")
		rows = append(rows, []string{x.Namespace, cmp.Or(x.Origin, "LoadBalancer/"+x.Name), x.Address, x.AnnouncedBy, state})
	}
	p.Table("NAMESPACE NAME ADDRESS ANNOUNCED-BY STATE", rows)
	if len(rows) < len(lines) {
		p.Line("and %d more; use -o wide to list all", len(lines)-len(rows))
	}
}

func formatCount(n *int32) string {
	if n == nil {
		return ""
	}
	return fmt.Sprint(*n)
}
