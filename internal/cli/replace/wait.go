package replace

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"fairlead.dev/fairlead/internal/util/backoff"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// stallReportInterval is the time without progress after which the command prints the pending objects.
	stallReportInterval = 15 * time.Second
	// maxPollInterval limits the pause after a slow response, so that the command notices when the move has ended.
	maxPollInterval = 2 * time.Second
)

var errStillWaiting = errors.New("stopped waiting")

// waitForObjects reports each object as the new cluster takes it over, and sets the result's state. It does not wait
// for those with a blocker.
func (c *command) waitForObjects(ctx context.Context) error {
	for _, o := range c.result.Objects {
		if o.idle && o.ServedBy == OldCluster && !o.isBlocked() {
			if err := c.annotate(ctx, o, v1alpha1.AnnotationIdleBackends, "true"); err != nil {
				return err
			}
		}
	}
	if err := c.waitUntilMoved(ctx); err != nil {
		return err
	}

	if slices.ContainsFunc(c.result.Objects, (*Object).isWithOldCluster) {
		c.result.State = Incomplete
		return nil
	}
	c.result.State = Moved
	c.result.NextSteps = []string{c.commandLine() + " --finish"}
	return c.recordMove(ctx)
}

// waitUntilMoved waits until the proxies have applied the new cluster's version of the objects that have no blocker.
// It reports each object that has moved.
func (c *command) waitUntilMoved(ctx context.Context) error {
	reported := sets.New[*Object]()
	lastReport := time.Now()
	for {
		started := time.Now()
		if err := c.refresh(ctx); err != nil {
			return err
		}
		if !c.isBound() {
			return fmt.Errorf("the Tenant %s was bound to another cluster meanwhile", c.Tenant)
		}

		var pending []*Object
		total := c.result.countObjects(func(o *Object) bool { return o.ServedBy != "" })
		for _, o := range c.result.Objects {
			switch {
			case o.ServedBy == "" || reported.Has(o):
			case o.ServedBy == NewCluster && !slices.ContainsFunc(c.hub.byOrigin[o.ref()], waitsForProxies):
				reported.Insert(o)
				lastReport = time.Now()
				c.Hub.Progress(fmt.Sprintf("Moved %s (%d of %d)", o, len(reported), total))
			case !o.isBlocked():
				pending = append(pending, o)
			}
		}
		if len(pending) == 0 {
			return nil
		}

		if time.Since(lastReport) > stallReportInterval {
			lastReport = time.Now()
			c.Hub.Progress("Waiting for " + c.describeWait(ctx, pending))
		}
		// Listing a large Tenant must leave the hub time for the move.
		pause := min(max(pollInterval, 4*time.Since(started)), maxPollInterval)
		if !backoff.Sleep(ctx, pause) {
			return fmt.Errorf("%w for %s; the move continues without this command", errStillWaiting, describeObjects(pending))
		}
	}
}

// waitsForProxies reports whether a proxy may not have applied a LoadBalancer or Route yet.
func waitsForProxies(o client.Object) bool {
	var list []metav1.Condition
	switch o := o.(type) {
	case *clusterv1.LoadBalancer:
		list = o.Status.Conditions
	case *v1alpha1.Route:
		list = o.Status.Conditions
	}
	programmed := conditions.Current(list, clusterv1.ConditionProgrammed, o.GetGeneration())
	return programmed == nil || programmed.Reason == clusterv1.ReasonWaitingForProxies
}

func describeObjects(objects []*Object) string {
	var names []string
	for _, o := range objects {
		names = append(names, o.String())
	}
	return listFields(names)
}

// describeWait names the pending objects, with the cause that the agent gives for the first Service among them.
func (c *command) describeWait(ctx context.Context, pending []*Object) string {
	cause := "for the causes, describe them in the new cluster"
	if i := slices.IndexFunc(pending, func(o *Object) bool { return o.Kind == gatewaygraph.KindService }); i >= 0 {
		s := &v1.Service{}
		err := c.To.Get(ctx, pending[i].ref().Key, s)
		if programmed := meta.FindStatusCondition(s.Status.Conditions, feedback.ConditionProgrammed); err == nil && programmed != nil {
			cause = programmed.Message
		}
	}
	return describeObjects(pending) + ": " + cause
}

// recordMove records the time by which all drains have started, unless an earlier run has done so.
func (c *command) recordMove(ctx context.Context) error {
	return c.updateTenant(ctx, func(t *v1alpha1.Tenant) error {
		r := recordOf(t)
		if r == nil {
			r = &record{CIDRs: c.oldRanges()} // The Tenant was bound by hand.
		}
		if r.MovedAt == nil {
			r.MovedAt = new(metav1.Now())
		}
		return r.storeIn(t)
	})
}
