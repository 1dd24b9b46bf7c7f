package replace

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/internal/util/backoff"
	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// finish removes what is left of the old cluster, once its connections have had time to end.
func (c *command) finish(ctx context.Context) error {
	if err := c.removeCheck(ctx); err != nil {
		return err
	}
	oldTokensWork, err := c.oldTokensWork(ctx)
	if err != nil {
		return err
	}
	if oldTokensWork || !c.isAgentConnected() {
		return errors.New("the new cluster has no working agent with its own credentials yet; run the command without --finish first")
	}

	if slices.ContainsFunc(c.result.Objects, (*Object).isWithOldCluster) {
		if !c.Force {
			c.result.State = Incomplete
			c.result.notef("To give up the objects above, add --force. Their traffic then stops, " +
				"and those that the new cluster lacks lose their addresses.")
			return nil
		}
		if err := c.abandonRemaining(ctx); err != nil {
			return err
		}
	}

	c.noteManualSteps()
	if !c.isFinished() {
		if err := c.waitForDrains(ctx); err != nil {
			return err
		}
	}
	if err := c.retireOldAgent(ctx); err != nil {
		return err
	}
	if err := c.deleteLeftovers(ctx); err != nil {
		return err
	}
	if err := c.forgetRejection(ctx); err != nil {
		return err
	}
	c.result.State = Finished
	return c.removeOldRanges(ctx)
}

// noteManualSteps says what the old cluster may have left that the command cannot remove.
func (c *command) noteManualSteps() {
	if unmanaged := c.hub.describeUnmanaged(); unmanaged != "" {
		c.result.notef("%s", unmanaged)
	}

	hasRevoked := ptr.Deref(recordOf(c.hub.tenant), record{}).Account != ""
	if !hasRevoked && (c.oldAgent != nil || !c.isFinished()) {
		c.result.notef("The Tenant was bound by hand, so this command has not revoked the old cluster's tokens. If they are still valid, "+
			"run kubectl fairlead token revoke tenant %s, and join the new cluster again.", c.Tenant)
	}
}

// forgetRejection removes the old agent's record of its rejection, which the manager would report as a problem.
func (c *command) forgetRejection(ctx context.Context) error {
	lease := &coordinationv1.Lease{Namespace: c.hub.tenant.NamespaceName(), Name: v1alpha1.AgentLease}
	patch := fmt.Appendf(nil, `{"metadata":{"annotations":{%q:null}}}`, v1alpha1.AnnotationRejectedCluster)
	if err := c.Hub.Patch(ctx, lease, client.RawPatch(types.MergePatchType, patch)); client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("updating the agent's Lease: %w", err)
	}
	return nil
}

// abandonRemaining ends the old cluster's service for the objects that the new one cannot serve. It deletes the hub
// objects of those that the new cluster lacks.
func (c *command) abandonRemaining(ctx context.Context) error {
	for _, o := range c.result.Objects {
		switch {
		case o.ServedBy != OldCluster:
		case o.missing:
			c.Hub.Progress(fmt.Sprintf("Deleting the load balancer of %s, which the new cluster lacks", o))
			if err := c.deleteAll(ctx, c.hub.byOrigin[o.ref()]); err != nil {
				return err
			}
		default:
			// With its own cluster's ID, the agent takes over the object even if it cannot serve it.
			if err := c.annotate(ctx, o, v1alpha1.AnnotationClusterID, string(c.hub.newCluster)); err != nil {
				return err
			}
		}
	}
	return c.waitUntilMoved(ctx)
}

func (c *command) deleteAll(ctx context.Context, objects []client.Object) error {
	for _, o := range objects {
		if err := c.Hub.Delete(ctx, o, client.Preconditions{UID: new(o.GetUID())}); client.IgnoreNotFound(err) != nil {
			return fmt.Errorf("deleting %s in the hub: %w", o.GetName(), err)
		}
	}
	return nil
}

// waitForDrains waits until the longest drain timeout has passed since the move. Proxies reset the connections to
// an address as soon as its range is removed.
func (c *command) waitForDrains(ctx context.Context) error {
	if err := c.recordMove(ctx); err != nil {
		return err
	}

	timeout, isLimited, err := c.longestDrain(ctx)
	if err != nil {
		return err
	}
	if !isLimited && !c.Force {
		return errors.New("a load balancer has no drain timeout, so connections to the old cluster may still be open; to end them, add --force")
	}

	remaining := time.Until(recordOf(c.hub.tenant).MovedAt.Add(timeout + time.Second)) // MovedAt is rounded down.
	if remaining <= 0 {
		return nil
	}
	c.Hub.Progress(fmt.Sprintf("Waiting %s for the connections to the old cluster to end", output.FormatDuration(remaining)))
	if !backoff.Sleep(ctx, remaining) {
		return errors.New("timed out waiting for the connections to the old cluster to end")
	}
	if err := c.refresh(ctx); err != nil {
		return err
	}
	if !c.isBound() {
		return fmt.Errorf("the Tenant %s was bound to another cluster meanwhile", c.Tenant)
	}
	return nil
}

// longestDrain returns the longest drain timeout of the Tenant's objects. isLimited is false if one has none.
func (c *command) longestDrain(ctx context.Context) (longest time.Duration, isLimited bool, err error) {
	classes, err := c.readClasses(ctx)
	if err != nil {
		return 0, false, err
	}

	balancers := slices.Clone(c.hub.loadBalancers)
	for i := range c.hub.routes {
		// A Route has the drain timeout of its class.
		balancers = append(balancers, clusterv1.LoadBalancer{Spec: clusterv1.LoadBalancerSpec{ClassName: c.hub.routes[i].Spec.ClassName}})
	}

	isLimited = true
	for i := range balancers {
		timeout := translate.TenantDrainTimeout(&balancers[i], classes[balancers[i].Spec.ClassName], c.hub.tenant)
		longest = max(longest, timeout)
		isLimited = isLimited && timeout > 0
	}
	return longest, isLimited, nil
}

func (c *command) retireOldAgent(ctx context.Context) error {
	if c.From == nil {
		c.result.notef("The old cluster was not cleaned up. If it still runs, repeat this command with its context, " +
			"because the agent's finalizers block the deletion of its Services and Ingresses.")
		return nil
	}

	agent, err := c.From.ReadInstaller(ctx)
	if err != nil {
		return fmt.Errorf("reading the old cluster's agent: %w", err)
	}
	switch {
	case !agent.External:
	case agent.HelmRelease == "":
		c.result.NextSteps = []string{"# Remove the agent from the tool that deploys it to the old cluster."}
	default:
		c.result.NextSteps = []string{fmt.Sprintf("helm uninstall %s -n %s%s", agent.HelmRelease, agent.HelmNamespace, c.Flags.HelmFrom)}
	}
	return c.Hub.RetireAgent(ctx, c.From, agent.External)
}

// deleteLeftovers deletes the old cluster's TargetGroups, and the copies of its Secrets that no Route refers to.
func (c *command) deleteLeftovers(ctx context.Context) error {
	var leftovers []client.Object
	for i := range c.hub.groups {
		g := &c.hub.groups[i]
		kind := v1alpha1.OriginOf(g).Kind
		isFromAgent := v1alpha1.NamesNodes(g.Labels) || kind.RequestsLoadBalancing() || kind == v1alpha1.OriginGatewayService
		if isFromAgent && c.hub.isOld(g) {
			leftovers = append(leftovers, g)
		}
	}

	used := sets.New[string]()
	for i := range c.hub.routes {
		used = used.Union(routespec.Certificates(&c.hub.routes[i]))
	}
	certificates := &v1alpha1.RouteCertificateList{}
	if err := c.Hub.List(ctx, certificates, client.InNamespace(c.hub.tenant.NamespaceName())); err != nil {
		return fmt.Errorf("listing RouteCertificates: %w", err)
	}
	for i := range certificates.Items {
		copied := &certificates.Items[i]
		if c.hub.isOld(copied) && copied.Annotations[v1alpha1.AnnotationOrigin] != "" && !used.Has(copied.Name) {
			leftovers = append(leftovers, copied)
		}
	}
	return c.deleteAll(ctx, leftovers)
}

// removeOldRanges removes the record of the move, and the old cluster's ranges in which the new one has no Node, Pod
// range or other target.
func (c *command) removeOldRanges(ctx context.Context) error {
	inUse := c.comparison.newNetworks().all()
	old := sets.New(c.hub.oldGroups()...)
	for i := range c.hub.groups {
		if g := &c.hub.groups[i]; !old.Has(g) {
			for _, target := range g.Spec.Targets {
				inUse = append(inUse, hostPrefixes(target.Addresses...)...)
			}
		}
	}

	err := c.updateTenant(ctx, func(t *v1alpha1.Tenant) error {
		r := recordOf(t)
		if r == nil {
			return nil
		}
		unused := sets.New(r.CIDRs...).Intersection(sets.New(t.Spec.TargetCIDRs...)).Delete(overlapping(r.CIDRs, inUse)...)
		c.result.RemovedCIDRs = sets.List(unused)
		t.Spec.TargetCIDRs = slices.DeleteFunc(t.Spec.TargetCIDRs, unused.Has)
		delete(t.Annotations, v1alpha1.AnnotationReplacement)
		return nil
	})
	if err == nil && len(c.result.RemovedCIDRs) > 0 {
		c.Hub.Progress("Removed the target CIDRs " + strings.Join(c.result.RemovedCIDRs, ", "))
	}
	return err
}
