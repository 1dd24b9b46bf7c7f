package inspect

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/kube/watchhealth"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/proxystate"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
)

// ManagerEvidence returns a finding and true if the manager's Lease is missing or expired.
func ManagerEvidence(o *Objects) (output.Evidence, bool) {
	if o.IsForbidden("leases") {
		return output.Evidence{}, false
	}
	ago, ok := o.LeaseAge(o.Lease(v1alpha1.SystemNamespace, v1alpha1.ManagerLease))
	switch {
	case !ok:
		return output.Evidence{State: output.Broken, Text: "no manager holds the Lease " + v1alpha1.SystemNamespace + "/" + v1alpha1.ManagerLease}, true
	case ago > proxystate.LeaseTimeout:
		return output.Evidence{State: output.Broken, Text: fmt.Sprintf("the manager last renewed its Lease %s ago", output.FormatDuration(ago))}, true
	}
	return output.Evidence{}, false
}

// ManagerWatchesFix is the remedy for the message of ManagerWatches.
const ManagerWatchesFix = "Search the manager's logs for \"Failed to watch\", and check its RBAC permissions."

// ManagerWatches returns a message and true if the manager reports watches that keep failing.
func ManagerWatches(o *Objects) (string, bool) {
	lease := o.Lease(v1alpha1.SystemNamespace, v1alpha1.ManagerLease)
	if lease == nil {
		return "", false
	}
	kinds := watchhealth.FailingKinds(lease.Annotations)
	if len(kinds) == 0 {
		return "", false
	}
	return "the manager cannot watch these kinds, so it misses their changes: " + diagnostic.List(kinds, 5), true
}

// ErrLeaseForbidden means that the user cannot read a leader Lease.
var ErrLeaseForbidden = errors.New("permission denied")

// DescribeLeader describes the holder of the named Lease. It returns "" if the Lease is missing, released or expired.
// The cleanup command uses it to detect a running manager or agent, which would revert the cleanup.
func (h *Hub) DescribeLeader(ctx context.Context, name string) (string, error) {
	lease, by := &coordinationv1.Lease{}, strings.TrimPrefix(name, "fairlead-")
	switch err := h.Client.Get(ctx, types.NamespacedName{Namespace: v1alpha1.SystemNamespace, Name: name}, lease); {
	case apierrors.IsNotFound(err):
		return "", nil
	case apierrors.IsForbidden(err):
		return "", fmt.Errorf("%w: checking whether %s is running requires access to Lease %s/%s; use an administrator's kubeconfig or --force", ErrLeaseForbidden, output.WithArticle(by), v1alpha1.SystemNamespace, name)
	case err != nil:
		return "", fmt.Errorf("reading Lease %s/%s: %w", v1alpha1.SystemNamespace, name, err)
	}
	o := &Objects{Now: h.Now()}
	ago, renewed := o.LeaseAge(lease)
	if !renewed || ago > proxystate.LeaseTimeout || lease.Spec.HolderIdentity == nil || *lease.Spec.HolderIdentity == "" {
		return "", nil
	}
	return fmt.Sprintf("%s %s is the leader (Lease renewed %s ago)", by, *lease.Spec.HolderIdentity, output.FormatDuration(ago)), nil
}
