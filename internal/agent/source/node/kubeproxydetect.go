package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"sync"
	"syscall"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const (
	// probeTimeout limits one probe, and probeRoundTimeout limits probing all Nodes.
	askFor    = time.Second
	roundFor  = 10 * time.Second
	askAtOnce = 16
)

// kubeProxyDetector probes the Nodes to find out whether they run kube-proxy. It probes while all
// Nodes fail the kube-proxy health check, and while the TCP fallback is in use. It is not safe for
// concurrent use.
type checking struct {
	*syncer.Env
	nodes *nodes
	// probe queries kube-proxy's health endpoint on one Node.
	ask func(ctx context.Context, address string) Answer

	decides Checking
}

// Reconcile runs a probe round if one is due, and updates the check mode.
func (r *checking) Reconcile(ctx context.Context, _ reconcile.Request) (reconcile.Result, error) {
	list := &v1alpha1.TargetGroupList{}
	if err := r.Hub.List(ctx, list, client.InNamespace(r.Namespace)); err != nil {
		return reconcile.Result{}, fmt.Errorf("listing TargetGroups: %w", err)
	}
	groups := groupsOf(list)
	present := r.nodes.checkedBy(groups)
	if why, _ := Unwell(groups); present == ByHealthz && why == "" {
		r.decides.Forget()
		return reconcile.Result{}, nil
	}
	if wait := r.decides.Wait(time.Now()); wait > 0 {
		return reconcile.Result{RequeueAfter: wait}, nil
	}
	other := r.round(ctx, present, groups)
	if err := ctx.Err(); err != nil {
		return reconcile.Result{}, fmt.Errorf("probing kube-proxy on Nodes: %w", err)
	}
	now := time.Now()
	if next := r.decides.Round(present, other, now); next != present {
		r.tell(next, now)
		r.nodes.checkBy(next)
	}
	return reconcile.Result{RequeueAfter: r.decides.Wait(now)}, nil
}

// probeAll probes Nodes until the outcome is certain, and reports whether it favors a mode change.
func (r *checking) round(ctx context.Context, present Way, groups []*v1alpha1.TargetGroup) bool {
	addresses := Asked(groups, r.nodes.holds)
	ctx, cancel := context.WithTimeout(ctx, roundFor)
	defer cancel()
	next, said := make(chan string), make(chan Answer)
	var askers sync.WaitGroup
	for range min(askAtOnce, len(addresses)) {
		askers.Go(func() {
			for address := range next {
				said <- r.ask(ctx, address)
			}
		})
	}
	go func() {
		defer close(said)
		defer askers.Wait()
		defer close(next)
		for _, address := range addresses {
			select {
			case next <- address:
			case <-ctx.Done():
				return
			}
		}
	}()
	var answers []Answer
	other, settled := Other(present, len(addresses), nil)
	for a := range said {
		if settled {
			continue // discard the results of in-flight probes
		}
		answers = append(answers, a)
		if other, settled = Other(present, len(addresses), answers); settled {
			cancel()
		}
	}
	return other
}

func (r *checking) tell(way Way, at time.Time) {
	h := syncer.Event{Name: fmt.Sprintf("fairlead-agent.checks.%x", at.UnixNano()), Reason: clusterv1.ReasonAsExpected,
		Note: "kube-proxy is healthy on most Nodes, so health checks use kube-proxy again"}
	if reason := way.Reason(); reason != "" {
		h.Warning, h.Reason, h.Note = true, v1alpha1.ReasonTCPHealthCheckFallback, "Falling back to TCP health checks: "+reason
	}
	r.Log.Warn("changed Node health check mode", "mode", way, "reason", h.Note)
	r.Emit(h)
}

// newHealthProbe returns a function that queries kube-proxy's health endpoint. It ignores
// HTTP_PROXY.
func askHealth() func(ctx context.Context, address string) Answer {
	c := &http.Client{
		Timeout:       askFor,
		Transport:     &http.Transport{DialContext: (&net.Dialer{}).DialContext, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return func(ctx context.Context, address string) Answer {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+net.JoinHostPort(address, strconv.Itoa(HealthPort))+HealthPath, nil)
		if err != nil {
			return Silent // invalid address
		}
		res, err := c.Do(req)
		switch {
		case errors.Is(err, syscall.ECONNREFUSED):
			return Refused
		case err != nil:
			return Silent
		}
		_ = res.Body.Close() // only the status code matters
		if res.StatusCode < http.StatusOK || res.StatusCode >= http.StatusBadRequest {
			return Sick
		}
		return Well
	}
}

// groupsOf returns the Node TargetGroups in list.
func groupsOf(list *v1alpha1.TargetGroupList) (groups []*v1alpha1.TargetGroup) {
	for i := range list.Items {
		if isGroup(&list.Items[i]) {
			groups = append(groups, &list.Items[i])
		}
	}
	return groups
}
