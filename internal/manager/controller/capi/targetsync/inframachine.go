package targetsync

import (
	"context"
	"fmt"
	"time"

	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/model/capi/machines"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// InfraMachines come in many kinds and are not watched. They are polled while their Machine has no
// usable address.
const (
	// infraPollInterval applies while a new Machine waits for its first address. Afterward,
	// pollInterval applies.
	infraPollInterval = 5 * time.Second
	// infraReadTTL keeps a burst of Machine events from reading every InfraMachine each time.
	infraReadTTL = 2 * time.Second
	// addressDeadline is the age at which a Machine without an address is reported as a problem.
	addressDeadline = 15 * time.Minute
)

// infraRead is the result of reading an InfraMachine.
type infraRead struct {
	machines.InfraMachine
	at time.Time
}

// readInfraMachines reads the addresses of the Machines that have no usable one from their InfraMachine, the
// provider's object behind a Machine, such as an AWSMachine. It sets the Infra field of those Machines in v,
// and v.infraRequeue. A failed read affects only its Machine.
func (r *Reconciler) readInfraMachines(ctx context.Context, v *snapshot) {
	lbKey := client.ObjectKeyFromObject(v.LoadBalancer)
	r.mu.Lock()
	previous := r.infraReads[lbKey]
	r.mu.Unlock()

	now := r.Now()
	current := map[string]infraRead{}
	for i := range v.Machines {
		m := &v.Machines[i]
		machine, ok := v.objects[m.UID].(*unstructured.Unstructured)
		if !ok || !v.NeedsInfraMachine(m) {
			continue
		}

		read, known := previous[m.UID]
		if !known || now.Sub(read.at) >= infraReadTTL {
			read = infraRead{InfraMachine: r.readInfraMachine(ctx, machine, read.InfraMachine), at: now}
		}
		current[m.UID] = read

		created := machine.GetCreationTimestamp()
		m.Infra = read.InfraMachine
		m.Infra.Overdue = !created.IsZero() && now.Sub(created.Time) > addressDeadline
		switch {
		case len(m.Infra.Addresses) == 0 && !m.Infra.Overdue:
			v.infraRequeue = infraPollInterval
		case v.infraRequeue == 0:
			v.infraRequeue = pollInterval
		}
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.infraReads[lbKey] = current
}

// readInfraMachine returns the addresses in a Machine's infrastructure object, or why it cannot be read. After
// an error other than Forbidden, it keeps the addresses in previous, so that a temporary failure removes no
// target.
func (r *Reconciler) readInfraMachine(
	ctx context.Context, machine *unstructured.Unstructured, previous machines.InfraMachine,
) machines.InfraMachine {
	ref, ok := contract.ReferenceOf(machine, "infrastructureRef")
	if !ok {
		return machines.InfraMachine{}
	}

	out := machines.InfraMachine{Name: ref.String()}
	infra, err := contract.Read(ctx, r.Reader, r.Client.RESTMapper(), ref.Kind, machine.GetNamespace(), ref.Name)
	switch {
	case apierrors.IsForbidden(err):
		out.ReadFailure = fmt.Sprintf("%s lacks permission to read %s: %s, or grant it get on that kind in API group %s",
			r.component().Name, ref, r.component().RBACFix, ref.Kind.Group)
	case err != nil:
		// The error text stays out of the status, where each change would trigger a reconcile.
		r.Logger.Warn("failed to read InfraMachine", "machine", nameOf(machine), "err", err)
		out.ReadFailure = fmt.Sprintf("reading %s failed: see the log of %s", ref, r.component().Name)
		out.Addresses = previous.Addresses
	case infra == nil:
		out.ReadFailure = fmt.Sprintf("%s does not exist: check the Machine's spec.infrastructureRef", ref)
	default:
		out.Addresses = machines.ReadAddresses(infra)
	}
	return out
}
