// Package check implements "fairlead check". The Collect functions read Facts from the clusters,
// and Diagnose turns them into a Report.
//
// The command verifies an installation and suggests a fix for each problem. Start with Diagnose. Pre checks a cluster
// before the installation, and Connectivity sends a request through a temporary load balancer.
package check

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/kube/minversion"
	"fairlead.dev/fairlead/internal/kube/watchhealth"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/proxystate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Sections of the check command's output, in order.
const (
	areaHub      = "hub"
	areaCRDs     = "crds"
	areaRoles    = "roles"
	areaVersions = "versions"
	areaManager  = "manager"
	areaProxies  = "proxies"
	areaAgents   = "agents"
	areaTokens   = "tokens"
	areaNodes    = "nodes"
	areaSecurity = "security"
	areaTenant   = "tenant"

	areaManagement   = "management"
	areaConnectivity = "connectivity"
	areaIncomplete   = "incomplete"
)

// maxClockSkew is how far a proxy's clock may be ahead of the hub's before check warns. A fast
// clock makes an expired Lease look current.
const maxClockSkew = 5 * time.Second

// Diagnose turns the collected facts into the report of "fairlead check", without any I/O. If the collection
// ended early, it evaluates the facts that it has, and the report is not OK.
func Diagnose(f *Facts) Report {
	r := Report{Checks: []Result{}}
	if f.Objects == nil && f.Server.Version == "" {
		return r
	}
	r.checkServer(areaHub, "hub", minversion.Hub, f.Server)
	if f.OwnEndpoint != nil {
		r.add(Result{Area: areaHub, Object: "endpoint", State: output.Broken, Message: f.OwnEndpoint.Error(), Fix: install.OwnEndpointFix})
	}
	if isNothingInstalled(f.Installed) {
		r.add(Result{
			Area:    areaCRDs,
			Object:  "cluster",
			State:   output.Broken,
			Message: "this context is not a hub, because it has none of the hub's CRDs",
			Fix:     "Select the hub with --context, and a tenant cluster with --tenant-context. To create a hub, install the Helm chart.",
		})
		return r
	}
	r.checkInstalled(f.Installed)
	if f.Objects == nil {
		return r
	}

	r.Now = f.Now
	r.checkPermissions(f.Permissions)
	r.checkVersions(f)
	r.checkManager(f)
	if s, found := inspect.ManagerPlacement(f.Objects); found {
		r.add(Result{Area: areaManager, Object: "replicas", State: s.State, Message: s.Message, Fix: s.Fix})
	}
	r.checkProxies(f)
	r.checkAgents(f)
	r.checkTokens(f)
	r.checkNodes(f)
	r.checkSecurity(f)
	if f.Cluster != nil {
		r.checkTenantCluster(f)
	}
	r.OK = !slices.ContainsFunc(r.Checks, func(c Result) bool { return c.State.IsFailing() })
	return r
}

func isNothingInstalled(all []Installed) bool {
	return len(all) > 0 && !slices.ContainsFunc(all, func(i Installed) bool { return i.State != InstalledMissing })
}

// MarkIncomplete records that some checks did not run, so that a partial report never passes.
func (r *Report) MarkIncomplete() {
	r.OK = false
	r.add(Result{Area: areaIncomplete, Object: "other checks", State: output.Waiting, Message: "not run", Fix: "Run the check again."})
}

func (r *Report) add(c Result) { r.Checks = append(r.Checks, c) }

// checkServer reports whether an API server's Kubernetes version is supported for its role. If s has sample resource
// versions, it also verifies that they are increasing integers, which the proxies' acknowledgements rely on.
func (r *Report) checkServer(area, object string, role minversion.Role, s Server) {
	tooOld := role.CheckVersion(s.Version)
	c := Result{Area: area, Object: object, State: output.OK, Message: "Kubernetes " + s.Version}
	switch err := proxystate.CheckVersions(s.ResourceVersions...); {
	case err != nil:
		c.State = output.Broken
		c.Message += ": " + err.Error()
		c.Fix = "Use a hub that stores its objects in etcd. Fairlead compares resource versions to confirm that proxies have applied a change."
	case tooOld != nil:
		c.State = output.Broken
		c.Message = tooOld.Error()
		c.Fix = "Upgrade Kubernetes."
	case len(s.ResourceVersions) > 0:
		c.Message += "; resource versions are ordered integers, as Fairlead requires"
	}
	r.add(c)
}

// installCommand returns the command that installs missing objects. area is the section of the
// "fairlead check" output that reports them. The first command in each result needs only a chart,
// because most users have no checkout.
func installCommand(area string) string {
	const (
		helmFlags    = " -n fairlead --reset-then-reuse-values"
		upgradeHub   = "helm upgrade fairlead CHART" + helmFlags
		upgradeAgent = "helm upgrade fairlead-agent CHART" + helmFlags
	)
	switch area {
	case areaCRDs:
		return upgradeHub + " (with Helm 4, add --force-conflicts; without Helm: kubectl apply --server-side --force-conflicts -f config/crd)"
	case areaManagement:
		// The charts contain these manifests, but do not install them in a management cluster.
		return "In the management cluster, from the unpacked Helm chart fairlead: " +
			"kubectl apply --server-side -f crds && kubectl apply --server-side -k config/rbac/management"
	case areaTenant:
		return "In the tenant's cluster: " + upgradeAgent + " (with Helm 4, add --force-conflicts; without Helm: run fairlead join again)"
	}
	return upgradeHub + " (with Helm 4, add --force-conflicts; without Helm: kubectl apply -k config/rbac/hub)"
}

// checkInstalled reports each missing or modified CRD or RBAC object, and a count of the correct
// ones.
func (r *Report) checkInstalled(all []Installed) {
	var areas []string
	for _, i := range all {
		if !slices.Contains(areas, i.Area) {
			areas = append(areas, i.Area)
		}
	}
	for _, area := range areas {
		good := 0
		var unserved []string
		for _, i := range all {
			c := Result{Area: area, Object: i.Kind + " " + i.Name, Fix: installCommand(area)}
			switch {
			case i.Area != area:
				continue
			case i.State == InstalledMissing:
				c.State, c.Message = output.Broken, "not found"
			case i.State == InstalledDifferent:
				c.State, c.Message = output.Warning, "differs from this version's manifest; the object was edited, or was installed by another version of Fairlead"
			case i.State == InstalledForbidden:
				c.State, c.Message, c.Fix = output.Skipped, "no permission to read this object", "Use a cluster administrator's kubeconfig."
			case i.State == InstalledUnserved:
				unserved = append(unserved, c.Object)
				continue
			default:
				good++
				continue
			}
			r.add(c)
		}
		if len(unserved) > 0 {
			r.add(Result{Area: area, Object: diagnostic.List(unserved, output.MaxListedNames), State: output.Warning, Message: "the API server has API Priority and Fairness disabled, so a busy tenant can slow down others",
				Fix: "Start the API server with --enable-priority-and-fairness, then run: " + installCommand(area)})
		}
		if good > 0 {
			r.add(Result{Area: area, Object: output.Count(good, "object"), State: output.OK, Message: "installed"})
		}
	}
}

// checkPermissions reports each identity that lacks permissions, and a count of the others. All
// identities belong to one area.
func (r *Report) checkPermissions(all []Permissions) {
	good := 0
	for _, x := range all {
		c := Result{Area: x.Area, Object: x.Identity}
		switch {
		case x.Forbidden:
			c.State, c.Message, c.Fix = output.Skipped, "no permission to create SubjectAccessReviews", "Use a cluster administrator's kubeconfig."
		case len(x.Missing) > 0:
			c.State, c.Message, c.Fix = output.Broken, "lacks permission to "+diagnostic.List(x.Missing, output.MaxListedNames), x.Fix
		default:
			good++
			continue
		}
		r.add(c)
	}
	if good > 0 {
		r.add(Result{Area: all[0].Area, Object: output.Count(good, "identity"), State: output.OK, Message: "all required permissions granted"})
	}
}

// checkManager reports whether a manager holds a current leader Lease and can watch the kinds that it needs.
func (r *Report) checkManager(f *Facts) {
	c := Result{Area: areaManager, Object: "manager", State: output.OK}
	if f.IsForbidden("leases") {
		c.State, c.Message = output.Skipped, "no permission to list Leases"
		r.add(c)
		return
	}
	if ev, dead := inspect.ManagerEvidence(f.Objects); dead {
		c.State, c.Message, c.Fix = output.Broken, ev.Text, "Check that the manager is running, and look for hub connection errors in its logs."
		r.add(c)
		return
	}
	if message, failing := inspect.ManagerWatches(f.Objects); failing {
		c.State, c.Message, c.Fix = output.Broken, message, inspect.ManagerWatchesFix
		r.add(c)
		return
	}
	lease := f.Lease(v1alpha1.SystemNamespace, v1alpha1.ManagerLease)
	ago, _ := f.LeaseAge(lease)
	c.Message = fmt.Sprintf("Lease renewed %s ago", output.FormatDuration(ago))
	if h := lease.Spec.HolderIdentity; h != nil {
		c.Message = fmt.Sprintf("%s is the leader; %s", *h, c.Message)
	}
	r.add(c)
}

// checkProxies checks that each proxy is in sync with the hub, and that each class has a live
// proxy.
func (r *Report) checkProxies(f *Facts) {
	if f.IsForbidden("proxies") || f.IsForbidden("leases") {
		r.add(Result{Area: areaProxies, Object: "proxies", State: output.Skipped, Message: "no permission to read proxy status", Fix: "Use a hub administrator's kubeconfig."})
		return
	}
	live := map[string]int{}
	for _, v := range inspect.ProxyViews(f.Objects, "") {
		r.checkProxy(f, v)
		for _, s := range inspect.ProxyKernelStages(f.Proxy(v.Name), v) {
			r.add(Result{Area: areaProxies, Object: "Proxy " + v.Name, State: s.State, Message: s.Message, Fix: s.Fix})
		}
		if v.Serving() {
			live[v.Pool]++
		}
	}
	r.checkEnvoyRollout(f)
	for _, class := range f.Classes {
		if class.Spec.Proxy == nil || live[class.Spec.Proxy.Pool] > 0 {
			continue
		}
		r.add(Result{Area: areaProxies, Object: "LoadBalancerClass " + class.Name, State: output.Broken,
			Message: fmt.Sprintf("proxy pool %s has no live proxy, so no LoadBalancer of this class is served", class.Spec.Proxy.Pool), Fix: "Start fairlead proxy --pool " + class.Spec.Proxy.Pool + " on a proxy host."})
	}
}

// checkProxy adds one result for a proxy: the first problem among its process, its sync with the hub, its traffic,
// its ProxyReports and its clock.
func (r *Report) checkProxy(f *Facts, v *proxystate.Proxy) {
	p := f.Proxy(v.Name)
	stage := inspect.ProxyProcessStage(f.Objects, p, v)
	c := Result{Area: areaProxies, Object: "Proxy " + v.Name, State: stage.State, Message: stage.Message, Since: stage.Since, Fix: stage.Fix}
	if v.OutOfService && !v.Fenced {
		// The proxy was decommissioned, so this is not a failure.
		c.State, c.Fix = output.Skipped, ""
	}
	if c.State.IsFailing() && c.Fix == "" {
		c.Fix = output.Fix(stage.Reason)
	}
	lease := f.Lease(v1alpha1.SystemNamespace, v.Name)
	health := inspect.HealthOf(f.Objects, v)
	switch hub := inspect.ProxyHubStage(f.Objects, p); {
	case c.State != output.OK:
	case hub.State != output.OK:
		c.State, c.Message, c.Since, c.Fix = hub.State, hub.Message, hub.Since, "fairlead explain proxy "+v.Name
	case health.State != output.OK:
		c.State, c.Message, c.Since, c.Fix = health.State, health.Text(), health.Since, health.Fix
	case len(p.Status.UnconfirmedNamespaces) > 0:
		c.State, c.Message = output.Warning, fmt.Sprintf("problems on this proxy may go unreported, because it failed to write ProxyReports in these namespaces: %s", diagnostic.List(p.Status.UnconfirmedNamespaces, output.MaxListedNames))
		c.Fix = "Check the proxy's logs. To restore the ClusterRole fairlead-proxy, run: " + installCommand(areaRoles)
	case lease != nil && lease.Spec.RenewTime != nil && lease.Spec.RenewTime.Sub(f.Now) > maxClockSkew:
		c.State = output.Warning
		c.Message = fmt.Sprintf("the host's clock is %s ahead of the hub's", output.FormatDuration(lease.Spec.RenewTime.Sub(f.Now)))
		c.Fix = "Synchronize the clocks with NTP. Until then, the Lease ages shown by the CLI are wrong."
	}
	r.add(c)
}

// checkAgents checks that each Tenant's agent is connected to the hub.
func (r *Report) checkAgents(f *Facts) {
	if f.IsForbidden("tenants") {
		r.add(Result{Area: areaAgents, Object: "tenants", State: output.Skipped, Message: "no permission to list Tenants", Fix: "Use a hub administrator's kubeconfig."})
		return
	}
	tenants := slices.Clone(f.Tenants)
	slices.SortFunc(tenants, func(a, b *v1alpha1.Tenant) int { return cmp.Compare(a.Name, b.Name) })
	for _, t := range tenants {
		c := Result{Area: areaAgents, Object: "Tenant " + t.Name, State: output.OK, Message: "agent connected"}
		x := inspect.CurrentCondition(t.Status.Conditions, v1alpha1.ConditionAgentConnected, t.Generation)
		renewal, seen := f.AgentLeases[t.NamespaceName()]
		ready := inspect.CurrentCondition(t.Status.Conditions, v1alpha1.ConditionReady, t.Generation)
		degraded := inspect.CurrentCondition(t.Status.Conditions, clusterv1.ConditionDegraded, t.Generation)
		switch {
		case ready != nil && ready.Status != metav1.ConditionTrue:
			c.State, c.Message, c.Since, c.Fix = output.Broken, ready.Reason+": "+ready.Message, &ready.LastTransitionTime, output.Fix(ready.Reason)
		case x != nil && x.Status != metav1.ConditionTrue:
			c.State, c.Message, c.Since, c.Fix = output.Broken, x.Reason+": "+x.Message, &x.LastTransitionTime, output.Fix(x.Reason)
		case f.AgentLeases != nil && !seen:
			c.State, c.Message, c.Fix = output.Broken, "the agent has never connected to the hub", "Install the agent with fairlead join "+t.Name+", or check its logs for connection errors."
		case seen && f.Now.Sub(renewal.RenewTime) > renewal.Timeout.Duration:
			c.State, c.Message = output.Broken, fmt.Sprintf("the agent last renewed its Lease %s ago", output.FormatDuration(f.Now.Sub(renewal.RenewTime)))
			c.Since, c.Fix = &metav1.Time{Time: renewal.RenewTime}, "Check the agent's logs and its connection to the hub. Existing load balancers keep working."
		case degraded != nil && degraded.Reason == watchhealth.ReasonWatchFailing:
			c.State, c.Message = output.Warning, degraded.Reason+": "+degraded.Message
			c.Since, c.Fix = &degraded.LastTransitionTime, output.Fix(degraded.Reason)
		case x != nil && x.Reason == v1alpha1.ReasonClusterUIDMismatch && renewal.RejectedCluster != "": // The annotation stays forever.
			c.State, c.Message = output.Warning, "an agent in another cluster is using this Tenant's credentials: "+renewal.RejectedCluster
			c.Fix = output.Fix(v1alpha1.ReasonClusterUIDMismatch)
		case seen:
			c.Message += fmt.Sprintf(" (Lease renewed %s ago)", output.FormatDuration(max(f.Now.Sub(renewal.RenewTime), 0)))
		}
		r.add(c)

		if s, found := inspect.TunnelStage(f.Objects, t); found {
			r.add(Result{Area: areaAgents, Object: c.Object, State: s.State, Message: s.Message, Since: s.Since, Fix: s.Fix})
		}
	}
}

// minTokenValidity is the longest hub outage that agents and proxies must survive.
const minTokenValidity = 7 * 24 * time.Hour

// checkTokens checks the tokens with which agents and proxies authenticate to the hub. They renew these
// themselves, so a token that expires soon suggests failed renewals, and an expired one requires joining again.
// The healthy tokens share one result, which shows the earliest expiry.
func (r *Report) checkTokens(f *Facts) {
	var valid []time.Duration
	check := func(object, expires, rejoin string) {
		at, err := time.Parse(time.RFC3339, expires)
		switch left := at.Sub(f.Now); {
		case err != nil:
		case left <= 0:
			r.add(Result{Area: areaTokens, Object: object, State: output.Broken, Message: "the token expired " + output.FormatDuration(-left) + " ago", Fix: rejoin})
		case left < minTokenValidity:
			r.add(Result{Area: areaTokens, Object: object, State: output.Warning, Message: "the token expires in " + output.FormatDuration(left),
				Fix: "Check the component's logs for failed renewals, and whether the hub's API server limits the lifetime of tokens."})
		default:
			valid = append(valid, left)
		}
	}
	for _, t := range f.Tenants {
		check("Tenant "+t.Name, f.AgentLeases[t.NamespaceName()].TokenExpires, "fairlead join "+t.Name+" --tenant-context CONTEXT")
	}
	for _, p := range f.Proxies {
		if p.Spec.Fenced == nil && p.Status.Phase != v1alpha1.ProxyDecommissioned {
			rejoin := "fairlead token create proxy " + p.Name + " --pool " + p.Spec.Pool + " | ssh root@" + p.Name + " fairlead proxy join"
			check("Proxy "+p.Name, p.Annotations[v1alpha1.AnnotationTokenExpires], rejoin)
		}
	}
	if len(valid) > 0 {
		r.add(Result{Area: areaTokens, Object: output.Count(len(valid), "token"), State: output.OK, Message: "renewed automatically, and valid for at least " + output.FormatDuration(slices.Min(valid))})
	}
}

// checkTenantCluster checks the cluster that --tenant-context selects: its Kubernetes version, whether it is bound to
// the expected Tenant, the agent's RBAC, and the Gateway API CRDs.
func (r *Report) checkTenantCluster(f *Facts) {
	x := f.Cluster
	r.checkServer(areaTenant, "cluster", minversion.Tenant, x.Server)
	i := slices.IndexFunc(f.Tenants, func(t *v1alpha1.Tenant) bool {
		return t.Name == x.Tenant || (x.Tenant == "" && t.Status.ClusterUID == x.UID)
	})
	switch {
	case i < 0 && x.Tenant == "" && x.UID != "" && !f.IsForbidden("tenants"):
		r.add(Result{
			Area:    areaTenant,
			Object:  "cluster",
			State:   output.Broken,
			Message: "no Tenant is bound to this cluster",
			Fix:     "Check --tenant-context, or add the cluster with fairlead join.",
		})
	case i < 0 || x.UID == "":
	case f.Tenants[i].Status.ClusterUID == "":
		r.add(Result{Area: areaTenant, Object: "Tenant " + x.Tenant, State: output.Waiting, Message: "no cluster has connected as this Tenant yet", Fix: "Start the agent. The Tenant is bound to the first cluster that connects."})
	case f.Tenants[i].Status.ClusterUID != x.UID:
		r.add(Result{Area: areaTenant, Object: "Tenant " + x.Tenant, State: output.Broken,
			Message: fmt.Sprintf("wrong cluster: the Tenant is bound to cluster %s, but this cluster's UID is %s", f.Tenants[i].Status.ClusterUID, x.UID),
			Fix: fmt.Sprintf("Check --tenant-kubeconfig. If the cluster was replaced, run: kubectl fairlead replace %s",
				diagnostic.Argument(x.Tenant, "TENANT"))})
	default:
		r.add(Result{Area: areaTenant, Object: "Tenant " + f.Tenants[i].Name, State: output.OK, Message: "the Tenant is bound to this cluster"})
	}
	r.checkInstalled(x.Installed)
	r.checkPermissions(x.Permissions)
	r.checkGatewayAPI(x)
	if x.Management != nil {
		r.checkManagement(x)
	}
}

// checkManagement checks the prerequisites of an agent that runs with --management. That agent reconciles the
// Machines of a Cluster API management cluster that is separate from the hub, so a manager in the same cluster
// would conflict with it.
func (r *Report) checkManagement(x *ClusterFacts) {
	m := x.Management
	cluster := Result{Area: areaManagement, Object: "cluster", State: output.OK, Message: "this cluster is separate from the hub, as --management requires"}
	switch {
	case m.HubUID == "" || x.UID == "":
		cluster.State, cluster.Message, cluster.Fix = output.Skipped, "cannot verify that this cluster is not the hub: no permission to get namespace kube-system", "Use kubeconfigs that can get namespace kube-system in both clusters."
	case m.HubUID == x.UID:
		cluster.State, cluster.Message, cluster.Fix = output.Broken, "this cluster is the hub, so the manager already reconciles its Machines", "Run the agent without --management."
	}
	r.add(cluster)
	if m.Manager != "" {
		r.add(Result{Area: areaManagement, Object: "manager", State: output.Broken, Message: m.Manager + " and would conflict with the agent over Machines and Clusters",
			Fix: "Uninstall the manager from this cluster, or use this cluster as the hub and run the agent without --management."})
	} else if m.Forbidden {
		r.add(Result{Area: areaManagement, Object: "manager", State: output.Skipped, Message: "cannot check for a conflicting manager: no permission to get its Lease",
			Fix: "Use a kubeconfig that can get Leases in namespace " + v1alpha1.SystemNamespace + "."})
	}
	if len(m.MissingKinds) > 0 {
		r.add(Result{Area: areaManagement, Object: diagnostic.List(m.MissingKinds, output.MaxListedNames), State: output.Warning, Message: "these Cluster API CRDs are not installed", Fix: "Install Cluster API. The agent detects it without a restart."})
	}
	r.checkInstalled(m.Installed)
	r.checkPermissions(m.Permissions)
}
