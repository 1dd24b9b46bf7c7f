package lan

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/test/framework/traffic"
	"golang.org/x/sync/errgroup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const sampleInterval = 500 * time.Millisecond

// Observation describes how Fairlead reacted during some time.
type Observation struct {
	// Moves has an entry for each time that another proxy answered for an address.
	Moves []string
	// Warnings lists the Degraded conditions with the reason ConnectionsFailing. Problems lists those with
	// other reasons, and the LoadBalancers and Routes that were not programmed.
	Warnings, Problems []string
	UnhealthyTargets   []string
}

// Observe waits until the addresses of the routes have settled and nothing is reported. It then samples their
// owners and the hub's objects until stop is called. stop may be called repeatedly.
func (l *Lab) Observe(ctx context.Context, routes ...traffic.Route) (stop func() (Observation, error), _ error) {
	owners := make([]*Proxy, len(routes))
	for i, r := range routes {
		owner, err := l.SettledOwner(ctx, r.Address.Addr())
		if err != nil {
			return nil, err
		}
		owners[i] = owner
	}
	if err := l.WaitForNoProblems(ctx); err != nil {
		return nil, err
	}

	var o Observation
	var samplers errgroup.Group
	sampling, cancel := context.WithCancel(ctx)
	samplers.Go(func() error {
		for backoff.Sleep(sampling, sampleInterval) {
			if err := l.sampleHub(ctx, &o); err != nil {
				return err
			}
		}
		return l.sampleHub(ctx, &o)
	})
	moves := make([][]string, len(routes))
	for i, r := range routes {
		samplers.Go(func() (err error) {
			moves[i], err = l.recordMoves(sampling, r, owners[i])
			return err
		})
	}

	return sync.OnceValues(func() (Observation, error) {
		cancel()
		err := samplers.Wait()
		o.Moves = slices.Concat(moves...)
		return o, err
	}), nil
}

// recordMoves runs until ctx ends. A missing answer is not a move, because a busy proxy can answer late.
func (l *Lab) recordMoves(ctx context.Context, r traffic.Route, owner *Proxy) (moves []string, _ error) {
	for backoff.Sleep(ctx, sampleInterval) {
		answering, err := l.Answering(r.Address.Addr())
		if err != nil {
			return nil, err
		}
		if len(answering) > 0 && !slices.Contains(answering, owner) {
			owner = answering[0]
			moves = append(moves, fmt.Sprintf("%s moved to %s at %s", r.Name, owner.Name(), time.Now().Format(time.TimeOnly)))
		}
	}
	return moves, nil
}

func (l *Lab) sampleHub(ctx context.Context, o *Observation) error {
	var loadBalancers clusterv1.LoadBalancerList
	var routes v1alpha1.RouteList
	var reports v1alpha1.ProxyReportList
	if err := errors.Join(l.API.List(ctx, &loadBalancers), l.API.List(ctx, &routes), l.API.List(ctx, &reports)); err != nil {
		return err
	}

	for _, item := range loadBalancers.Items {
		o.addConditions("LoadBalancer "+item.Name, item.Status.Conditions)
	}
	for _, item := range routes.Items {
		o.addConditions("Route "+item.Name, item.Status.Conditions)
	}
	for _, report := range reports.Items {
		for _, target := range report.Targets {
			if target.State == v1alpha1.ReportedUnhealthy {
				finding := fmt.Sprintf("%s is unhealthy for %s: %s", target.Address, report.Name, target.Message)
				o.UnhealthyTargets = appendNew(o.UnhealthyTargets, finding)
			}
		}
	}
	return nil
}

func (o *Observation) addConditions(object string, conditions []metav1.Condition) {
	if !meta.IsStatusConditionTrue(conditions, clusterv1.ConditionProgrammed) {
		programmed := meta.FindStatusCondition(conditions, clusterv1.ConditionProgrammed)
		o.Problems = appendNew(o.Problems, fmt.Sprintf("%s is not programmed: %v", object, programmed))
	}

	switch c := meta.FindStatusCondition(conditions, clusterv1.ConditionDegraded); {
	case c == nil || c.Status != metav1.ConditionTrue:
	case c.Reason == clusterv1.ReasonConnectionsFailing:
		o.Warnings = appendNew(o.Warnings, object+": "+c.Message)
	default:
		o.Problems = appendNew(o.Problems, object+": "+c.Reason+": "+c.Message)
	}
}

func appendNew(list []string, s string) []string {
	if slices.Contains(list, s) {
		return list
	}
	return append(list, s)
}

// WaitForNoProblems waits until all LoadBalancers, Routes and targets are healthy.
func (l *Lab) WaitForNoProblems(ctx context.Context) error {
	return Wait(ctx, "nothing is reported", func() error {
		var o Observation
		if err := l.sampleHub(ctx, &o); err != nil {
			return err
		}
		if all := slices.Concat(o.Warnings, o.Problems, o.UnhealthyTargets); len(all) > 0 {
			return fmt.Errorf("got %q", all)
		}
		return nil
	})
}

// WaitForWarning waits for the reason ConnectionsFailing and returns its message. It reads the Route with the
// given name, or the LoadBalancer if there is no such Route.
func (l *Lab) WaitForWarning(ctx context.Context, name string) (message string, err error) {
	key := client.ObjectKey{Namespace: "default", Name: name}
	err = Wait(ctx, name+" has the warning "+clusterv1.ReasonConnectionsFailing, func() error {
		conditions, err := l.conditionsOf(ctx, key)
		if err != nil {
			return err
		}
		c := meta.FindStatusCondition(conditions, clusterv1.ConditionDegraded)
		if c == nil || c.Status != metav1.ConditionTrue || c.Reason != clusterv1.ReasonConnectionsFailing {
			return fmt.Errorf("conditions %+v", conditions)
		}
		message = c.Message
		return nil
	})
	return message, err
}

func (l *Lab) conditionsOf(ctx context.Context, key client.ObjectKey) ([]metav1.Condition, error) {
	var route v1alpha1.Route
	if err := l.API.Get(ctx, key, &route); !apierrors.IsNotFound(err) {
		return route.Status.Conditions, err
	}
	var loadBalancer clusterv1.LoadBalancer
	err := l.API.Get(ctx, key, &loadBalancer)
	return loadBalancer.Status.Conditions, err
}
