//go:build e2e || long

package soak

import (
	"bytes"
	"context"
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
	"fairlead.dev/fairlead/test/framework/traffic"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// observeTime is how long the requesters check a state before the test moves on.
	observeTime = 4 * time.Second
	// drainTime lets a drain finish, and close what it closes.
	drainTime = 15 * time.Second
	// applyTime is how long a round waits for a change that a fault may block.
	applyTime = verdict.LeaseDuration + 5*time.Second
	// recoveryTime is how long status and pending changes may take after a repair.
	recoveryTime   = 90 * time.Second
	statusInterval = 2 * time.Second
)

// play runs a round, and reports whether everything has recovered.
func (w *world) play(r Round) bool {
	w.t.Logf("%s %v", time.Now().Format(time.TimeOnly), r)
	moves := w.countMoves()
	w.mu.Lock()
	w.faults = r.Faults
	w.injected = time.Now()
	w.repaired = time.Time{}
	w.mu.Unlock()

	repairs := w.injectAll(r)
	injected := time.Now()
	w.change(r.Changes)
	w.hold(r, injected)

	w.note("repair")
	err := w.restartProcesses()
	for _, repair := range repairs {
		err = errors.Join(err, repair())
	}
	w.must(err)
	w.mu.Lock()
	w.repaired = time.Now()
	w.mu.Unlock()

	recovered := w.awaitRecovery()
	if r.Faults[0].isOfControlPlane() && Holds(Stable, w.topology, r.Faults, Traffic{}) && w.countMoves() != moves {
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
		w.scarceOwner = map[string]string{"": tenant, tenant: hubNamespace, hubNamespace: tenant}[w.scarceOwner]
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
	if w.isRestricted == restricted {
		return
	}

	w.isRestricted = restricted
	w.passwordVersion = ""
	for _, x := range w.requesters {
		if x.access != unguarded {
			x.reported, x.everReported = time.Time{}, time.Time{}
			x.streak = 0
		}
	}
}

func (w *world) applyRestrictions() error {
	ctx, cancel := context.WithTimeout(w.t.Context(), apiTimeout)
	defer cancel()
	version, err := w.applyGuarded(ctx, w.isRestricted)
	if err != nil {
		return err
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.passwordVersion = version
	return nil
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
	if w.scarceOwner == hubNamespace {
		errs = append(errs, w.Apply(ctx, lan.LoadBalancer("scarce", "className: scarce, "+w.family())))
	} else {
		errs = append(errs, client.IgnoreNotFound(w.API.Delete(ctx, &clusterv1.LoadBalancer{ObjectMeta: scarce})))
	}
	return errors.Join(errs...)
}

func (w *world) restrictionsAreReported() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !slices.ContainsFunc(w.requesters, func(x *requester) bool { return x.access != unguarded && x.everReported.IsZero() })
}

// hold keeps the faults until each rule has had a chance to fail.
func (w *world) hold(r Round, injected time.Time) {
	f := r.Faults[0]
	names := w.namesOf(f)
	awaitsName := len(names) > 0 && Holds(Named, w.topology, r.Faults, Traffic{})
	// Only an unreachable proxy stops blocking a change after some time.
	awaitsChange := slices.ContainsFunc(r.Faults, func(f Fault) bool { return f.stops(Proxy) || f.Action == PowerOff || f.separates(Proxy, Hub) })
	end := injected.Add(w.failoverTime() + observeTime)
	switch {
	case f.stops(Hub):
		end = injected.Add(applyTime) // All Leases expire.
	case f.Action == Drain || f.Action == Lose:
		end = later(end, injected.Add(drainTime))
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

		asked := time.Now()
		status := w.status()
		switch {
		case mentions(status, names):
			w.note("status: %.300s", status)
			if accusation := status.falseAccusation(names); accusation != "" {
				w.violate(Named, f.Party.String(), "status also blames "+accusation)
			}
			if f.Party.Kind == Noisy { // The fault has only now reached a limit.
				end = later(end, time.Now().Add(2*observeTime))
			}
		case asked.Sub(injected) > ReportTime(f):
			w.violate(Named, f.Party.String(), "status says: "+status.String())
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
	w.isStarting = false
	return true
}

func (w *world) checkRecovered() error {
	const successes = 4
	w.mu.Lock()
	waiting := slices.DeleteFunc(slices.Clone(w.requesters), func(x *requester) bool {
		works := !x.reported.IsZero() && x.streak >= successes && (!x.holds || x.held == heldPerRequester)
		return works || x.isTemporary && x.owner != w.scarceOwner
	})
	// A connection that the faults have broken may take this long to fail.
	mayStillFail := time.Since(w.repaired) < 2*traffic.Timeout
	w.mu.Unlock()

	if len(waiting) > 0 || mayStillFail {
		return fmt.Errorf("%v do not work, or are not reported as applied; status says %s", waiting, w.status())
	}
	if status := w.status(); !status.Healthy || mentions(status, []string{"edge-", "connector"}) {
		return errors.New("status says " + status.String())
	}
	return errors.Join(w.checkSessions(), w.checkDirect())
}

// checkSessions fails until the router has a BGP session with each proxy. A proxy reports a lost session only
// after a grace period, during which the next fault would be a second one.
func (w *world) checkSessions() error {
	if w.topology.Entry != BGP {
		return nil
	}
	protocols, err := w.BIRD("show protocols")
	if err == nil && strings.Count(protocols, "Established") < len(w.Proxies) {
		return errors.New("the router lacks a BGP session:\n" + protocols)
	}
	return err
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
	w.finish()
	if duration >= time.Minute { // The check takes about that long itself.
		w.checkRestart(randomEdits(seed)...)
	}
}

// finish checks the rules that concern the whole run.
func (w *world) finish() {
	w.checkLeaks()
	w.checkLogs()

	// A client hides a lost SYN or datagram by repeating it. On a busy machine, a few requests are just slow.
	const slowRequests, slowPerThousand = 5, 2
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.tally.retransmitted > max(slowRequests, w.tally.sent*slowPerThousand/1000) {
		w.violateLocked(Available, "the fleet", fmt.Sprintf("%d of %d requests needed a retransmission", w.tally.retransmitted, w.tally.sent))
	}
}
