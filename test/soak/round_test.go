//go:build e2e || long

package soak

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/verdict"
	"fairlead.dev/fairlead/test/framework/lan"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// observeTime is how long the requesters check a state before the test moves on.
	observeTime = 4 * time.Second
	// applyTime is how long a round waits for a change that a fault may block.
	applyTime = verdict.LeaseDuration + 5*time.Second
	// recoveryTime is how long status and pending changes may take after a repair.
	recoveryTime   = 90 * time.Second
	statusInterval = 2 * time.Second
)

// play runs a round, and reports whether everything has recovered.
func (w *world) play(r Round) bool {
	w.t.Logf("%s %v", time.Now().Format(time.TimeOnly), r)
	w.mu.Lock()
	w.faults = r.Faults
	w.mu.Unlock()
	var failover time.Duration
	for _, f := range r.Faults {
		failover = max(failover, FailoverTime(w.topology, f))
	}
	moves := w.countMoves()

	if !Holds(Available, w.topology, r.Faults) {
		w.excuse(0)
		failover = max(failover, 15*time.Second) // The repairs happen at once, and processes may start without the hub.
	} else if failover > 0 {
		w.excuse(failover)
	}
	repairs := w.injectAll(r)
	injected := time.Now()
	w.change(r.Changes)
	w.hold(r, injected, failover)

	if failover > 0 {
		w.excuse(failover)
	}
	w.endExcuses()
	w.note("repair")
	err := w.restartProcesses()
	for _, repair := range repairs {
		err = errors.Join(err, repair())
	}
	w.must(err)

	recovered := w.awaitRecovery()
	if r.Faults[0].isOfControlPlane() && Holds(Stable, w.topology, r.Faults) && w.countMoves() != moves {
		w.violate(Stable, "the pool", "the announcing proxies have changed")
	}
	return recovered
}

func (w *world) injectAll(r Round) (repairs []func() error) {
	for i, f := range r.Faults {
		if i > 0 {
			time.Sleep(r.Gap)
		}
		w.note("FAULT: %s", f)
		repair, err := w.inject(f)
		if repair != nil {
			repairs = append(repairs, repair)
		}

		// Another fault can block a drain or an upgrade.
		if isPlanned := f.Action == Drain || f.Action == Upgrade; err != nil && isPlanned && len(r.Faults) > 1 {
			w.note("%s did not finish: %v", f, err)
		} else {
			w.must(err)
		}
	}
	return repairs
}

// change ignores errors, because a fault may have stopped an API server. awaitRecovery repeats the last change.
func (w *world) change(changes Changes) {
	if changes == NoChanges {
		return
	}
	w.note("CHANGE: %s", changes)
	w.setRestricted(true)
	_ = w.applyRestrictions()

	if changes == Churn {
		w.mu.Lock()
		w.scarceOwner = map[string]string{"": tenant, tenant: neighbor, neighbor: tenant}[w.scarceOwner]
		w.mu.Unlock()
		if w.scarceOwner == tenant {
			w.scarceCycles++
		}
		_ = w.applyChurn(corev1.ConditionFalse)
	}
}

func (w *world) setRestricted(restricted bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, x := range w.requesters {
		if x.isGuarded && x.wantRestricted != restricted {
			x.wantRestricted, x.reported, x.everReported = restricted, time.Time{}, time.Time{}
			x.streak = 0
		}
	}
}

func (w *world) applyRestrictions() error {
	w.mu.Lock()
	restricted := slices.ContainsFunc(w.requesters, func(x *requester) bool { return x.wantRestricted })
	w.mu.Unlock()

	ctx, cancel := context.WithTimeout(w.t.Context(), apiTimeout)
	defer cancel()
	return w.site.Apply(ctx, w.guardedObjects(restricted))
}

// applyChurn gives the scarce address to its next owner, and sets the readiness of a Pod.
func (w *world) applyChurn(podReady corev1.ConditionStatus) error {
	ctx, cancel := context.WithTimeout(w.t.Context(), apiTimeout)
	defer cancel()
	scarce := metav1.ObjectMeta{Namespace: "default", Name: "scarce"}
	errs := []error{w.Apply(ctx, w.scarceClass()), w.site.SetReady(ctx, w.site.Pods[1], podReady)}
	if w.scarceOwner == tenant {
		errs = append(errs, w.site.Apply(ctx, w.service("scarce", "fairlead.dev/class: scarce")))
	} else {
		errs = append(errs, client.IgnoreNotFound(w.site.API.Delete(ctx, &corev1.Service{ObjectMeta: scarce})))
	}
	if w.scarceOwner == neighbor {
		errs = append(errs, w.Apply(ctx, lan.LoadBalancer("scarce", "className: scarce, "+w.family())))
	} else {
		errs = append(errs, client.IgnoreNotFound(w.API.Delete(ctx, &clusterv1.LoadBalancer{ObjectMeta: scarce})))
	}
	return errors.Join(errs...)
}

func (w *world) restrictionsAreReported() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !slices.ContainsFunc(w.requesters, func(x *requester) bool { return x.isGuarded && x.everReported.IsZero() })
}

// hold keeps the faults until each rule has had a chance to fail.
func (w *world) hold(r Round, injected time.Time, failover time.Duration) {
	f := r.Faults[0]
	names := namesOf(f)
	awaitsName := len(names) > 0 && Holds(Named, w.topology, r.Faults)
	// Only an unreachable proxy stops blocking a change after some time.
	awaitsChange := slices.ContainsFunc(r.Faults, func(f Fault) bool { return f.stops(Proxy) || f.Action == PowerOff || f.separates(Proxy, Hub) })
	end := injected.Add(failover + observeTime)
	if f.stops(Hub) {
		end = injected.Add(applyTime) // All Leases expire.
	}

	for time.Now().Before(end) || awaitsName || awaitsChange {
		time.Sleep(statusInterval)
		if awaitsChange && (w.restrictionsAreReported() || time.Since(injected) > applyTime) {
			awaitsChange = false
			end = later(end, time.Now().Add(observeTime))
		}
		if !awaitsName {
			continue
		}

		problems, _ := w.status()
		isNamed := slices.ContainsFunc(names, func(name string) bool { return strings.Contains(problems, name) })
		switch {
		case isNamed:
			w.note("status: %.300s", problems)
			if f.Party.Kind == Noisy { // The fault has only now reached a limit.
				end = later(end, time.Now().Add(2*observeTime))
			}
		case f.Action == FillDisk && w.restrictionsAreReported(): // The proxy has needed no further space.
		case time.Since(injected) > ReportTime:
			w.violate(Named, f.Party.String(), "status says: "+problems)
		default:
			continue
		}
		awaitsName = false
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// namesOf returns the words by which status can name a fault. Planned events need no report.
func namesOf(f Fault) (names []string) {
	switch f.Action {
	case Drain, Upgrade:
		return nil
	case Flood:
		return []string{noisyService}
	case Stall:
		return []string{noisyIngress}
	}
	for _, p := range []Party{f.Party, f.Other} {
		switch {
		case p.Number > 0 && p.Kind == Connector:
			names = append(names, fmt.Sprint("fairlead-connector-", p.Number-1))
		case p.Number > 0:
			names = append(names, fmt.Sprint("edge-", p.Number))
		case p.Kind == Manager:
			names = append(names, "manager")
		case f.stops(Hub):
			names = append(names, hubIsDown)
		}
	}
	return names
}

const hubIsDown = "the hub does not answer"

// status returns the problems that `fairlead status` shows, and whether it calls the fleet healthy.
func (w *world) status() (problems string, healthy bool) {
	var overview struct {
		Healthy  bool
		Problems []struct{ Object, Reason, Message string }
	}
	out, _ := w.fairlead(2*apiTimeout, "status", "-o", "json") // It fails if there is a problem.
	if json.Unmarshal(out, &overview) != nil {
		return hubIsDown, false
	}
	return fmt.Sprint(overview.Problems), overview.Healthy
}

// awaitRecovery waits for the round's changes, lifts the restrictions, and waits until all clients succeed and
// status reports no fault.
func (w *world) awaitRecovery() bool {
	steps := []func() error{
		w.applyRestrictions,
		func() error {
			if !w.restrictionsAreReported() {
				return errors.New("the last change is not reported as applied")
			}
			w.setRestricted(false)
			return nil
		},
		func() error { return errors.Join(w.applyRestrictions(), w.applyChurn(corev1.ConditionTrue)) },
		w.checkRecovered,
	}

	deadline := time.Now().Add(recoveryTime)
	for len(steps) > 0 {
		w.must(w.restartProcesses())
		switch err := steps[0](); {
		case err == nil:
			steps = steps[1:]
		case time.Now().After(deadline):
			w.violate(Available, "the fleet", fmt.Sprint("it has not recovered: ", err))
			return false
		default:
			time.Sleep(time.Second)
		}
	}

	w.note("recovered")
	w.mu.Lock()
	defer w.mu.Unlock()
	w.faults = nil
	w.excused = nil // The next round must not inherit an excuse.
	return true
}

func (w *world) checkRecovered() error {
	const successes = 4
	w.mu.Lock()
	waiting := slices.DeleteFunc(slices.Clone(w.requesters), func(x *requester) bool {
		return x.isTemporary && x.owner != w.scarceOwner || !x.reported.IsZero() && x.streak >= successes
	})
	w.mu.Unlock()

	if len(waiting) > 0 {
		problems, _ := w.status()
		return fmt.Errorf("%v do not work, or are not reported as applied; status says %s", waiting, problems)
	}
	if problems, healthy := w.status(); !healthy || strings.Contains(problems, "edge-") || strings.Contains(problems, "connector") {
		return errors.New("status says " + problems)
	}
	return w.checkDirect()
}

// checkDirect fails if the Service that is meant to test direct forwarding has fallen back to NAT.
func (w *world) checkDirect() error {
	i := slices.IndexFunc(w.requesters, func(x *requester) bool { return x.isDirect })
	if i < 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(w.t.Context(), apiTimeout)
	defer cancel()
	var list clusterv1.LoadBalancerList
	if err := w.API.List(ctx, &list); err != nil {
		return err
	}
	for _, l := range list.Items {
		if w.requesters[i].isFor(&l) && l.Spec.Forwarding != clusterv1.ForwardingDirect {
			return fmt.Errorf("%s is not forwarded directly: %v", w.requesters[i], l.Annotations)
		}
	}
	return nil
}

// countMoves returns how often the proxies have logged a change of the announcing ones.
func (w *world) countMoves() (moves int) {
	for _, p := range w.Proxies {
		log, err := os.ReadFile(p.Command().Log)
		w.must(err)
		moves += bytes.Count(log, []byte("announcing proxies changed"))
	}
	return moves
}

// inventory counts what could leak.
type inventory struct {
	objects map[string]int
	// descriptors is the highest number of open files of a proxy.
	descriptors int
}

func (w *world) takeInventory(ctx context.Context) (inventory, error) {
	counted := inventory{objects: map[string]int{}}
	for _, list := range []client.ObjectList{
		&clusterv1.LoadBalancerList{}, &v1alpha1.AddressList{}, &v1alpha1.RouteList{}, &v1alpha1.TargetGroupList{},
		&v1alpha1.RouteCertificateList{}, &corev1.ServiceList{},
	} {
		if err := w.API.List(ctx, list); err != nil {
			return counted, err
		}
		counted.objects[fmt.Sprintf("%T", list)] = meta.LenList(list)
	}

	for _, p := range w.Proxies {
		files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", p.PID()))
		if err != nil {
			return counted, err
		}
		counted.descriptors = max(counted.descriptors, len(files))
	}
	return counted, nil
}

// checkLeaks deletes the temporary objects, and compares what remains with the start.
func (w *world) checkLeaks() {
	const spareDescriptors = 20
	w.mu.Lock()
	w.scarceOwner = ""
	w.mu.Unlock()
	w.must(w.applyChurn(corev1.ConditionTrue))

	err := lan.Wait(w.t.Context(), "everything is released", func() error {
		time.Sleep(time.Second)
		now, err := w.takeInventory(w.t.Context())
		if err != nil {
			return err
		}
		for kind, count := range now.objects {
			if count > w.baseline.objects[kind] || now.descriptors > w.baseline.descriptors+spareDescriptors {
				return fmt.Errorf("got %+v, and %+v at the start", now, w.baseline)
			}
		}

		for _, p := range w.Proxies {
			state, err := lan.Shell(p.Host, "nft list ruleset; ip address")
			if err != nil || strings.Contains(state, w.scarceAddress()) {
				return errors.Join(err, fmt.Errorf("%s still has %s", p.Name(), w.scarceAddress()))
			}
		}
		return nil
	})
	if err != nil {
		w.violate(NoLeaks, "the fleet", err.Error())
	}
}

// checkLogs fails if a process has crashed, or has written an object that an API server's schema refuses.
// Restarts and retries would otherwise hide both.
func (w *world) checkLogs() {
	paths, err := filepath.Glob(filepath.Join(w.Dir, "*.log"))
	w.must(err)
	defect := regexp.MustCompile(`(?m)^(panic: .*|fatal error: .*|.* is invalid: .*)$`)
	for _, path := range paths {
		log, err := os.ReadFile(path)
		w.must(err)
		if line := defect.Find(log); line != nil {
			w.t.Errorf("%s: %s", filepath.Base(path), line)
		}
	}
}

// soak plays the rounds of a seed until the duration has passed.
func soak(t *testing.T, seed uint64, duration time.Duration) {
	t.Logf("seed %d: %s", seed, TopologyOf(seed))
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("repeat this with: make soak SEED=%d DURATION=%s", seed, duration)
		}
	})

	w := startWorld(t, TopologyOf(seed))
	end := time.Now().Add(duration)
	for round := range Rounds(seed) {
		if !w.play(round) {
			return
		}
		if time.Now().After(end) {
			break
		}
	}
	w.checkLeaks()
	w.checkLogs()
}
