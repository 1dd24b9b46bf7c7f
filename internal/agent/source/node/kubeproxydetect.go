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
	"fairlead.dev/fairlead/internal/agent/nodetargets"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const (
	// probeTimeout limits one probe, and probeRoundTimeout limits probing all Nodes.
	probeTimeout        = time.Second
	probeRoundTimeout   = 10 * time.Second
	maxConcurrentProbes = 16
)

// kubeProxyDetector probes the Nodes to find out whether they run kube-proxy. It probes in two
// cases: when all Nodes fail the kube-proxy health check, and when that check has already been
// replaced by plain TCP checks. It is not safe for concurrent use.
type kubeProxyDetector struct {
	*syncer.Env
	nodes *nodes
	// probe queries kube-proxy's health endpoint on one Node.
	probe func(ctx context.Context, address string) ProbeResult

	selector ModeSelector
}

func newKubeProxyDetector(n *nodes) *kubeProxyDetector {
	return &kubeProxyDetector{
		Env:      n.Env,
		nodes:    n,
		probe:    newHealthProbe(n.KubeProxyPort),
		selector: ModeSelector{interval: n.PollInterval},
	}
}

// Reconcile chooses whether Node health checks query kube-proxy or only open a TCP connection. If a
// probe is due, it first probes the Nodes for kube-proxy.
func (r *kubeProxyDetector) Reconcile(ctx context.Context, _ reconcile.Request) (reconcile.Result, error) {
	list := &v1alpha1.TargetGroupList{}
	if err := r.Hub.List(ctx, list, client.InNamespace(r.Namespace)); err != nil {
		return reconcile.Result{}, fmt.Errorf("listing TargetGroups: %w", err)
	}
	groups := groupsOf(list)
	current := r.nodes.checkMode(groups)
	if why, _ := AllUnhealthy(groups); current == ByHealthz && why == "" {
		r.selector.Reset()
		return reconcile.Result{}, nil
	}
	if wait := r.selector.Wait(time.Now()); wait > 0 {
		return reconcile.Result{RequeueAfter: wait}, nil
	}
	change := r.probeAll(ctx, current, groups)
	if err := ctx.Err(); err != nil {
		return reconcile.Result{}, fmt.Errorf("probing kube-proxy on Nodes: %w", err)
	}
	now := time.Now()
	if next := r.selector.Record(current, change, now); next != current {
		r.emitModeChange(next, now)
		r.nodes.setCheckMode(next)
	}
	return reconcile.Result{RequeueAfter: r.selector.Wait(now)}, nil
}

// probeAll probes kube-proxy on the Nodes and reports whether to switch between kube-proxy and TCP
// health checks. It stops as soon as the remaining probes cannot change the answer.
func (r *kubeProxyDetector) probeAll(ctx context.Context, current CheckMode, groups []*v1alpha1.TargetGroup) bool {
	addresses := ProbeAddresses(groups, r.nodes.isRetained)
	ctx, cancel := context.WithTimeout(ctx, probeRoundTimeout)
	defer cancel()
	next, responses := make(chan string), make(chan ProbeResult)
	var workers sync.WaitGroup
	for range min(maxConcurrentProbes, len(addresses)) {
		workers.Go(func() {
			for address := range next {
				responses <- r.probe(ctx, address)
			}
		})
	}
	go func() {
		defer close(responses)
		defer workers.Wait()
		defer close(next)
		for _, address := range addresses {
			select {
			case next <- address:
			case <-ctx.Done():
				return
			}
		}
	}()
	var results []ProbeResult
	change, settled := ShouldSwitch(current, len(addresses), nil)
	for a := range responses {
		if settled {
			continue // discard the results of in-flight probes
		}
		results = append(results, a)
		change, settled = ShouldSwitch(current, len(addresses), results)
		if settled {
			cancel()
		}
	}
	return change
}

func (r *kubeProxyDetector) emitModeChange(mode CheckMode, at time.Time) {
	h := syncer.Event{Name: fmt.Sprintf("fairlead-agent.checks.%x", at.UnixNano()), Reason: clusterv1.ReasonAsExpected,
		Note: "kube-proxy is healthy on most Nodes, so health checks use kube-proxy again"}
	if reason := mode.Reason(r.KubeProxyPort); reason != "" {
		h.Warning, h.Reason, h.Note = true, v1alpha1.ReasonTCPHealthCheckFallback, "Falling back to TCP health checks: "+reason
	}
	r.Log.Warn("changed Node health check mode", "mode", mode, "reason", h.Note)
	r.Emit(h)
}

// newHealthProbe returns a function that queries kube-proxy's health endpoint. It ignores
// HTTP_PROXY.
func newHealthProbe(port uint16) func(ctx context.Context, address string) ProbeResult {
	c := &http.Client{
		Timeout:       probeTimeout,
		Transport:     &http.Transport{DialContext: (&net.Dialer{}).DialContext, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return func(ctx context.Context, address string) ProbeResult {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+net.JoinHostPort(address, strconv.Itoa(int(port)))+nodetargets.HealthPath, nil)
		if err != nil {
			return NoResponse // invalid address
		}
		res, err := c.Do(req)
		switch {
		case errors.Is(err, syscall.ECONNREFUSED):
			return ConnectionRefused
		case err != nil:
			return NoResponse
		}
		_ = res.Body.Close() // only the status code matters
		if res.StatusCode < http.StatusOK || res.StatusCode >= http.StatusBadRequest {
			return Unhealthy
		}
		return Healthy
	}
}

func groupsOf(list *v1alpha1.TargetGroupList) (groups []*v1alpha1.TargetGroup) {
	for i := range list.Items {
		if isGroup(&list.Items[i]) {
			groups = append(groups, &list.Items[i])
		}
	}
	return groups
}
