// Package replace implements "fairlead replace", which moves a Tenant to another cluster without changing an address.
//
// The command only compares the clusters, binds the Tenant to the new one, and installs its agent. That agent then
// takes over each object once it can serve it; see syncer.Env.WhyNotServable. Every step can be repeated. Start
// reading at Run.
package replace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
)

const pollInterval = 250 * time.Millisecond

// Options configures Run.
type Options struct {
	Hub    *install.Hub
	Tenant string
	// From is nil if the old cluster cannot be reached. FromError then says why. Both are nil if the user says that
	// the cluster no longer exists.
	From      *install.Cluster
	FromError error
	To        *install.Cluster
	// ToCluster optionally names the Cluster API Cluster of To.
	ToCluster types.NamespacedName
	// Join configures the new agent. Unset fields default to the old agent's settings. Join.TargetCIDRs are added to
	// those of the Tenant.
	Join install.JoinOptions

	DryRun, Force, Finish bool
	// Flags is for the commands that the result suggests.
	Flags Flags
}

// Flags holds the command line flags that select each cluster, with a leading space.
type Flags struct {
	// Hub, From and To are flags of this command. HelmFrom and HelmTo are flags of Helm.
	Hub, From, To, HelmFrom, HelmTo string
}

// command holds the state of one call to Run.
type command struct {
	Options
	result     *Result
	hub        *hubObjects
	comparison *comparison
	newNodes   []v1.Node
	// oldAgent and newAgent are nil if the cluster has no agent, or cannot be read.
	oldAgent, newAgent *install.InstalledAgent
	// newClusterObject names the Cluster API Cluster to which an automatically joined Tenant moves, if any.
	newClusterObject types.NamespacedName
}

// Run compares the clusters. Unless that is all that o asks for, it then moves the Tenant or finishes the move.
func Run(ctx context.Context, o Options) (*Result, error) {
	c := &command{Options: o, result: &Result{Tenant: o.Tenant, Objects: []*Object{}}}
	if err := c.readClusters(ctx); err != nil {
		return nil, err
	}

	step := c.planAndMove
	if o.Finish {
		step = c.finish
	}
	err := step(ctx)
	if errors.Is(err, errStillWaiting) {
		c.result.State = Incomplete
		c.result.notef("The command %v.", err)
		err = nil
	}
	if c.result.State == Incomplete {
		c.explainWaits()
	}
	return c.result, err
}

// planAndMove moves the Tenant, unless the plan or the options rule that out.
func (c *command) planAndMove(ctx context.Context) error {
	if err := c.plan(ctx); err != nil {
		return err
	}

	switch {
	case c.isFinished():
		c.result.State = Finished
	case c.isBound() && !c.DryRun:
		// The old cluster's agent has stopped, so a refusal would only leave the objects without updates.
		return c.move(ctx)
	case c.isBound() && slices.ContainsFunc(c.result.Objects, (*Object).isWithOldCluster):
		c.result.State = Incomplete
	case !c.isBound() && (len(c.result.Conflicts) > 0 || c.hasBlockers() && !c.Force):
		c.result.State = Refused
	case c.DryRun:
		c.result.State = Possible
	default:
		return c.move(ctx)
	}
	return nil
}

// explainWaits says why the old cluster still serves the objects for which the comparison has found no cause.
func (c *command) explainWaits() {
	for _, o := range c.result.Objects {
		if !o.isWithOldCluster() || o.isBlocked() {
			continue
		}
		o.WaitsFor = fmt.Sprintf("for the cause, run this in the new cluster: kubectl describe %s %s -n %s", strings.ToLower(o.Kind), o.Name, o.Namespace)

		s := c.comparison.next.services[o.ref().Key]
		if o.Kind != gatewaygraph.KindService || s == nil {
			continue
		}
		if condition := serviceclaim.ShownCondition(s); condition.Reason == feedback.ReasonServedByPreviousCluster {
			o.WaitsFor = condition.Message
		}
	}
}

// isBound reports whether the Tenant is bound to the new cluster.
func (c *command) isBound() bool { return c.hub.tenant.BoundClusterUID() == c.To.UID }

// isFinished reports whether the new cluster's agent works, and nothing in the hub is left of an old cluster.
func (c *command) isFinished() bool {
	hasLeftovers := recordOf(c.hub.tenant) != nil || len(c.hub.oldGroups()) > 0 || slices.ContainsFunc(c.result.Objects, (*Object).isWithOldCluster)
	return c.isBound() && c.isAgentConnected() && !hasLeftovers
}

func (c *command) hasBlockers() bool {
	return len(c.result.Blockers) > 0 || slices.ContainsFunc(c.result.Objects, (*Object).isBlocked)
}

// readClusters reads the hub and both clusters, and compares their objects.
func (c *command) readClusters(ctx context.Context) error {
	next, agent, err := readCluster(ctx, c.To)
	if err != nil {
		return fmt.Errorf("reading the new cluster: %w", err)
	}
	c.newNodes = next.nodes
	c.newAgent = agent

	if err := c.refresh(ctx); err != nil {
		return err
	}
	if err := c.checkIdentities(ctx); err != nil {
		return err
	}

	c.comparison = &comparison{hub: c.hub, next: next}
	if c.From != nil {
		c.comparison.old, c.oldAgent, err = readCluster(ctx, c.From)
		if err != nil {
			return fmt.Errorf("reading the old cluster: %w", err)
		}
	}

	if err := c.chooseAgentSettings(ctx); err != nil {
		return err
	}
	c.result.Objects = append(c.result.Objects, c.comparison.objects()...)
	if c.comparison.old != nil && c.comparison.old.err != nil {
		return fmt.Errorf("reading the old cluster: %w", c.comparison.old.err)
	}
	if c.comparison.next.err != nil {
		return fmt.Errorf("reading the new cluster: %w", c.comparison.next.err)
	}
	return nil
}

func readCluster(ctx context.Context, cluster *install.Cluster) (*inventory, *install.InstalledAgent, error) {
	objects, err := readInventory(ctx, cluster)
	if err != nil {
		return nil, nil, err
	}
	agent, err := cluster.ReadAgent(ctx)
	return objects, agent, err
}

// checkIdentities guards against a wrong context, and against Tenants that cannot move.
func (c *command) checkIdentities(ctx context.Context) error {
	t := c.hub.tenant
	hasTunnel := t.Spec.Tunnel || t.Status.Tunnel != nil
	// A Tenant with a tunnel can be bound by hand, and then inspected and finished.
	followsManualMove := c.isBound() && (c.DryRun || c.Finish)

	switch {
	case t.DeletionTimestamp != nil:
		return fmt.Errorf("the Tenant %s is being deleted", t.Name)
	case t.BoundClusterUID() == "":
		return fmt.Errorf("no cluster has joined as Tenant %s yet; use fairlead join", t.Name)
	case hasTunnel && !t.Spec.Tunnel && !followsManualMove:
		return fmt.Errorf("the tunnel of Tenant %s is still draining; repeat the command when the Tenant has no status.tunnel", t.Name)
	case hasTunnel && !followsManualMove:
		return fmt.Errorf("the Tenant %s has a tunnel, whose connectors belong to one cluster, so it cannot be replaced without an "+
			"interruption; join the old cluster with --tunnel=false first, or see docs/guides/replace-cluster.md", t.Name)
	case t.Spec.AllowHubNodes || c.To.UID == c.Hub.UID:
		return errors.New("the hub's own cluster cannot replace a cluster or be replaced; check --to-context and the Tenant's name")
	case c.From != nil && c.From.UID == c.To.UID:
		return errors.New("--from-context and --to-context lead to the same cluster")
	case c.Finish && !c.isBound():
		return fmt.Errorf("the Tenant %s is not bound to the cluster of --to-context; run the command without --finish first", t.Name)
	}

	if err := c.Hub.CheckNotJoinedElsewhere(ctx, c.Tenant, c.To); err != nil {
		return fmt.Errorf("the new cluster cannot have a Tenant of its own, so remove its label %s and run fairlead leave --force for it: %w",
			v1alpha1.LabelJoin, err)
	}
	if c.From == nil {
		return nil
	}

	old := t.BoundClusterUID()
	if c.isBound() {
		old = cmp.Or(ptr.Deref(recordOf(t), record{}).From, c.From.UID)
	}
	if c.From.UID != old {
		return fmt.Errorf("the cluster at %s is not the old cluster of Tenant %s; check --from-context", c.From.Config.Host, t.Name)
	}
	if err := c.Hub.CheckNotJoinedElsewhere(ctx, c.Tenant, c.From); err != nil {
		return err
	}
	if c.isBound() && ptr.Deref(recordOf(t), record{}).From == "" {
		// The hub does not know the old cluster, and --finish would remove the agent of any other.
		return c.Hub.CheckAgentBelongsTo(ctx, t, c.From)
	}
	return nil
}

// chooseAgentSettings completes c.Join, so that the new agent serves what the old one did.
func (c *command) chooseAgentSettings(ctx context.Context) error {
	join := &c.Join
	join.Name = c.Tenant
	if !c.installsAgent() {
		c.useExternalSettings()
		return nil
	}
	for origin := range c.hub.byOrigin {
		join.Ingress = join.Ingress || origin.Kind != string(v1alpha1.OriginService)
	}

	// An agent that the new cluster already has keeps its settings, as in any join.
	if agent := cmp.Or(c.newAgent, c.oldAgent); agent != nil {
		join.Ingress = join.Ingress || agent.Ingress
		join.DefaultController = cmp.Or(join.DefaultController, &agent.DefaultController)
		if join.SecretNamespaces == nil {
			join.SecretNamespaces = agent.SecretNamespaces
		}
	}
	if join.DefaultController == nil {
		other, err := install.FindOtherLoadBalancer(ctx, c.To)
		if err != nil {
			return fmt.Errorf("looking for another load balancer in the new cluster: %w", err)
		}
		join.DefaultController = new(other.Evidence == "" || other.AgentWasDefault)
	}

	c.comparison.agent = agentSettings{
		filter:           serviceclaim.Filter{ClassPrefix: v1alpha1.GroupVersion.Group, Unclassed: *join.DefaultController},
		ingress:          join.Ingress,
		secretNamespaces: join.SecretNamespaces,
	}
	return nil
}

// useExternalSettings makes the comparison assume the settings of an agent that the command does not install. The
// printed steps keep the new cluster's settings, or else copy the old one's.
func (c *command) useExternalSettings() {
	agent := cmp.Or(c.newAgent, c.oldAgent)
	c.comparison.agent = agentSettings{
		filter:           serviceclaim.Filter{ClassPrefix: v1alpha1.GroupVersion.Group, Unclassed: agent.DefaultController},
		ingress:          agent.Ingress,
		secretNamespaces: agent.SecretNamespaces,
	}
	if c.Join.Image != "" || c.Join.DefaultController != nil || c.Join.SecretNamespaces != nil {
		c.result.notef("--image, --default-controller and --secret-namespaces are ignored, because Helm or a GitOps tool manages the agent.")
	}
}

// installsAgent reports whether the command installs the new agent. An agent from Helm or a GitOps tool is left to
// that tool, and so is the successor of one.
func (c *command) installsAgent() bool {
	agent := cmp.Or(c.newAgent, c.oldAgent)
	return agent == nil || !agent.External
}

// plan finds the problems that concern no single object, and the ranges to add. It changes nothing.
func (c *command) plan(ctx context.Context) error {
	c.noteUncompared()
	if !c.hub.tenant.Spec.Tunnel {
		c.planRanges(ctx)
	}
	for _, blocker := range []string{c.comparison.checkTargetQuota(), c.comparison.checkNodes(), c.hub.describeUnmanaged()} {
		if blocker != "" {
			c.result.Blockers = append(c.result.Blockers, blocker)
		}
	}

	// If the old cluster is gone, its addresses may lead to the new one, whose agent removes the old targets.
	oldAgentRuns := !c.isBound() && meta.IsStatusConditionTrue(c.hub.tenant.Status.Conditions, v1alpha1.ConditionAgentConnected)
	if c.From != nil || c.FromError != nil || oldAgentRuns {
		c.result.Conflicts = c.comparison.addressConflicts()
	}
	isMirrored := func(l clusterv1.LoadBalancer) bool { return v1alpha1.OriginOf(&l).Kind == v1alpha1.OriginLoadBalancer }
	if slices.ContainsFunc(c.hub.loadBalancers, isMirrored) {
		c.result.Blockers = append(c.result.Blockers, "The old cluster is a management cluster. The control plane endpoints of its "+
			"Clusters do not move, and would no longer follow their Machines. Move those Clusters with clusterctl first.")
	}

	if err := c.findNewCluster(ctx); err != nil {
		return err
	}
	if c.From != nil && c.newAgent == nil {
		hub, err := c.Hub.WithConnectionOf(ctx, c.From)
		if err != nil {
			return err
		}
		c.Hub = hub
	}
	if c.installsAgent() {
		return c.Hub.CheckJoin(ctx, c.To, c.Join)
	}
	if c.DryRun && !c.isBound() {
		c.result.notef("Helm or a GitOps tool manages the agent. The move will print the commands that install it, so have its chart ready.")
	}
	return nil
}

func (c *command) noteUncompared() {
	if c.From != nil {
		return
	}
	if c.FromError != nil {
		c.result.notef("The old cluster cannot be reached: %v", c.FromError)
	}
	c.result.notef("Without the old cluster, only Services were compared in full, with the hub. These were not compared: the rules, " +
		"annotations, classes and policies of Ingresses, Gateways and routes, the data of Secrets, and the agent's --secret-namespaces.")
}

// move binds the Tenant to the new cluster, and waits until that serves all objects which it can serve.
func (c *command) move(ctx context.Context) error {
	if err := c.removeEarlierCheck(ctx); err != nil {
		return err
	}
	if !c.isBound() {
		if err := c.prepare(ctx); err != nil || c.result.State == Refused {
			return err
		}
	}
	if err := c.bind(ctx); err != nil {
		return err
	}
	justRevoked, err := c.revokeOldTokens(ctx)
	if err != nil {
		return err
	}

	if c.installsAgent() {
		if err := c.installAgent(ctx); err != nil {
			return err
		}
	} else if justRevoked || !c.isAgentConnected() {
		c.result.State = AwaitingAgent
		c.result.NextSteps = c.installSteps()
		return nil
	}

	if err := c.adoptNewCluster(ctx); err != nil {
		return err
	}
	return c.waitForObjects(ctx)
}

// installAgent joins the new cluster, and waits until its agent is connected.
func (c *command) installAgent(ctx context.Context) error {
	join := c.Join
	join.TargetCIDRs = nil // bind has added them.
	if _, err := c.Hub.Join(ctx, c.To, join); err != nil {
		return err
	}

	// When a Tenant goes back, the cluster's agent still runs with its revoked token.
	if c.newAgent != nil && !c.isAgentConnected() {
		if err := c.To.RestartAgent(ctx); err != nil {
			return err
		}
	}
	return c.Hub.WaitForAgent(ctx, c.To, c.Tenant)
}

// prepare adds the new cluster's ranges, and checks that the proxies reach it. If not, it takes the ranges back and
// refuses the move. A forced move is refused only if the proxies reach no Node at all.
func (c *command) prepare(ctx context.Context) error {
	if err := c.updateTenant(ctx, c.addRanges); err != nil {
		return err
	}
	found, err := c.checkTargets(ctx)
	switch {
	case found.problem == "" || err != nil:
		return err
	case found.reachesNoNode:
		c.result.Conflicts = append(c.result.Conflicts, found.problem)
	case c.Force:
		c.result.notef("%s", found.problem)
		return nil
	default:
		c.result.Blockers = append(c.result.Blockers, found.problem)
	}

	c.result.State = Refused
	return c.updateTenant(ctx, func(t *v1alpha1.Tenant) error {
		t.Spec.TargetCIDRs = slices.DeleteFunc(t.Spec.TargetCIDRs, func(cidr string) bool { return slices.Contains(c.result.AddedCIDRs, cidr) })
		return nil
	})
}

func (c *command) addRanges(t *v1alpha1.Tenant) error {
	for _, cidr := range c.result.AddedCIDRs {
		appendNew(&t.Spec.TargetCIDRs, cidr)
	}
	return nil
}

// bind binds the Tenant to the new cluster, which stops the old agent. The same write records what the later steps
// need to know about the old cluster.
func (c *command) bind(ctx context.Context) error {
	earlier := recordOf(c.hub.tenant)
	if c.isBound() && earlier != nil {
		return c.updateTenant(ctx, c.addRanges)
	}

	account, err := c.Hub.AgentAccountUID(ctx, c.hub.tenant)
	if err != nil {
		return err
	}
	next := &record{Account: account, CIDRs: c.oldRanges()}
	if !c.isBound() {
		next.From = c.hub.tenant.BoundClusterUID()
	}
	if err := c.releaseOldCluster(ctx); err != nil {
		return err
	}

	err = c.updateTenant(ctx, func(t *v1alpha1.Tenant) error {
		metav1.SetMetaDataAnnotation(&t.ObjectMeta, v1alpha1.AnnotationClusterUID, c.To.UID)
		c.setOrigin(t)
		return errors.Join(c.addRanges(t), next.storeIn(t))
	})
	if err != nil {
		return err
	}
	c.Hub.Progress(fmt.Sprintf("Bound Tenant %s to the new cluster; the old one serves each object until the new one can", c.Tenant))
	return nil
}

// oldRanges returns the Tenant's ranges in which the old cluster has targets, or an earlier one had.
func (c *command) oldRanges() []string {
	t := c.hub.tenant
	ranges := sets.New(overlapping(t.Spec.TargetCIDRs, c.comparison.oldNetworks().all())...)
	return sets.List(ranges.Insert(ptr.Deref(recordOf(t), record{}).CIDRs...))
}

// oldTokensWork reports whether the old cluster's tokens still have to be revoked. A second revocation would also
// affect the new agent.
func (c *command) oldTokensWork(ctx context.Context) (bool, error) {
	account, err := c.Hub.AgentAccountUID(ctx, c.hub.tenant)
	return account != "" && account == ptr.Deref(recordOf(c.hub.tenant), record{}).Account, err
}

// revokeOldTokens reports whether it had to revoke them.
func (c *command) revokeOldTokens(ctx context.Context) (bool, error) {
	if work, err := c.oldTokensWork(ctx); !work || err != nil {
		return false, err
	}
	if err := c.Hub.RevokeTenant(ctx, c.Tenant); err != nil {
		return false, fmt.Errorf("revoking the old cluster's tokens: %w", err)
	}
	c.Hub.Progress("Revoked the old cluster's tokens")
	return true, nil
}

// isAgentConnected reports whether the manager has seen the new cluster's agent.
func (c *command) isAgentConnected() bool {
	status := c.hub.tenant.Status
	return status.ClusterUID == c.To.UID && meta.IsStatusConditionTrue(status.Conditions, v1alpha1.ConditionAgentConnected)
}

// installSteps returns the commands that install an external agent in the new cluster.
func (c *command) installSteps() []string {
	steps := []string{fmt.Sprintf("TOKEN=$(kubectl fairlead token create tenant %s%s)", c.Tenant, c.Flags.Hub+c.connectionFlags())}

	agent, source := c.newAgent, c.Flags.HelmTo
	if agent == nil {
		agent, source = c.oldAgent, c.Flags.HelmFrom
	}
	if agent.HelmRelease == "" {
		steps = append(steps, "# Deploy the agent to the new cluster as in the old one, with $TOKEN as its join token.")
	} else {
		release := fmt.Sprintf("%s -n %s", agent.HelmRelease, agent.HelmNamespace)
		steps = append(steps,
			fmt.Sprintf("helm get values %s%s -o yaml > agent-values.yaml", release, source),
			fmt.Sprintf("helm upgrade --install %s%s --create-namespace ${CHART:?} -f agent-values.yaml --set joinToken=$TOKEN --wait",
				release, c.Flags.HelmTo))
		c.result.notef("Set CHART to the agent's chart. If a GitOps tool manages the release, give that tool the token instead.")
	}
	return append(steps, c.commandLine())
}

// connectionFlags repeats the flags that say how agents reach the hub.
func (c *command) connectionFlags() (flags string) {
	if c.Hub.Server != "" {
		flags += " --server " + c.Hub.Server
	}
	if c.Hub.ProxyURL != "" {
		flags += " --proxy-url " + c.Hub.ProxyURL
	}
	return flags
}

func (c *command) commandLine() string {
	return "kubectl fairlead replace " + c.Tenant + c.Flags.Hub + c.Flags.From + c.Flags.To
}
