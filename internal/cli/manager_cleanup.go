package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/capi/contract"
	"fairlead.dev/fairlead/internal/capi/machines"
	"fairlead.dev/fairlead/internal/diag"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/lifecycle"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/retry"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// CleanupOptions configures Hub.Cleanup.
type CleanupOptions struct {
	// DryRun reports the changes without applying them.
	DryRun bool
	// Force skips the check for a running manager or agent.
	Force bool
	// Agent removes the metadata left by an agent that ran with --management, rather than that left
	// by a manager. Once all Machines are clean, the LoadBalancers' finalizers are removed too.
	Agent bool
	// IncludePaused also cleans up Machines if they or their Cluster are paused or in a clusterctl
	// move.
	IncludePaused bool
}

// cleanupItem is a Machine or Node that has Fairlead metadata.
type cleanupItem struct {
	*unstructured.Unstructured
	kind lifecycle.Kind
	line *CleanupLine
}

// Cleanup removes Fairlead's annotations and labels from all Machines and Nodes, and calls
// onProgress after each. A failure to patch one object is recorded in the result and does not stop
// the cleanup.
func (h *Hub) Cleanup(ctx context.Context, o CleanupOptions, onProgress func(CleanupLine)) (Cleanup, error) {
	out := Cleanup{Machines: []CleanupLine{}}
	if !o.Force {
		leader, err := h.describeLeader(ctx, managerLease)
		if err == nil && leader == "" && o.Agent {
			leader, err = h.describeLeader(ctx, v1alpha1.AgentLease)
		}
		if err != nil {
			return out, err
		}
		if leader != "" {
			out.State, out.Message = CleanupRejected, leader
			out.Fix = fmt.Sprintf("Stop all %ss first, or they revert the cleanup. Use --force to skip this check.", o.component())
			if !o.DryRun {
				return out, nil
			}
		}
	}
	kind, err := contract.ServedKind(h.client.RESTMapper(), "Machine")
	if err != nil {
		return out, fmt.Errorf("discovering the Machine API: %w", err)
	}
	found, warning, err := h.listAllCleanupItems(ctx, kind, o.Agent)
	if err != nil {
		return out, err
	}
	if !o.Agent && kind.Empty() && len(found) == 0 && warning == "" {
		out.State, out.Message, out.Fix = CleanupDone, "nothing to clean up: the Machine CRD is not installed and no Node has Fairlead metadata", ""
		return out, nil
	}
	pauseReasons := map[types.NamespacedName]string{}
	var left []string
	for i := range found {
		m := &found[i]
		blocker := ""
		if m.kind == lifecycle.Machines {
			if blocker, err = h.pauseReason(ctx, m.Unstructured, pauseReasons); err != nil {
				return out, err
			}
		}
		switch {
		case blocker != "" && !o.IncludePaused:
			m.line.State, m.line.Message = CleanupIncomplete, blocker
			left = append(left, m.line.String()+": "+blocker)
		case o.DryRun:
			m.line.State = CleanupPlanned
		default:
			if err := h.removeMetadata(ctx, m); err != nil {
				m.line.State, m.line.Message = CleanupIncomplete, err.Error()
				left = append(left, m.line.String()+": "+err.Error())
			} else {
				m.line.State = CleanupDone
			}
		}
		out.Machines = append(out.Machines, *m.line)
		onProgress(*m.line)
	}
	switch {
	case out.State == CleanupRejected: // This is a dry run that found a running manager or agent. Keep that result.
	case o.DryRun:
		out.State = CleanupPlanned
	case len(left) > 0:
		out.State, out.Message = CleanupIncomplete, diag.List(left, maxListedNames)
		out.Fix = "Fix any errors and run the command again. For paused Machines, unpause them or use --include-paused."
	default:
		if err := h.verifyCleanup(ctx, kind, o, &out); err != nil || out.State != CleanupDone || !o.Agent {
			return out, err
		}
		return out, h.removeAgentFinalizers(ctx, &out)
	}
	return out, nil
}

func (o *CleanupOptions) component() string {
	if o.Agent {
		return "agent"
	}
	return "manager"
}

// verifyCleanup checks that Fairlead's annotations and labels have not reappeared, which would mean
// that a manager or agent is still running.
func (h *Hub) verifyCleanup(ctx context.Context, kind schema.GroupVersionKind, o CleanupOptions, out *Cleanup) error {
	again, warning, err := h.listAllCleanupItems(ctx, kind, o.Agent)
	if err != nil {
		return err
	}
	by := o.component()
	out.State, out.Message = CleanupDone, fmt.Sprintf("cleaned up %s", out.summary())
	if warning != "" {
		out.Message += "; " + warning
	}
	if len(again) > 0 {
		out.State, out.Message = CleanupIncomplete, fmt.Sprintf("Fairlead's annotations or labels reappeared on %s, so %s %s is still running", again[0].line, article(by), by)
		out.Fix = fmt.Sprintf("Stop all %ss and run the command again.", by)
	}
	return nil
}

var errLeaseForbidden = errors.New("permission denied")

func article(by string) string {
	if by == "agent" {
		return "an"
	}
	return "a"
}

// describeLeader describes the holder of the named Lease. It returns "" if the Lease is missing,
// released or expired.
func (h *Hub) describeLeader(ctx context.Context, name string) (string, error) {
	lease, by := &coordinationv1.Lease{}, strings.TrimPrefix(name, "fairlead-")
	switch err := h.client.Get(ctx, types.NamespacedName{Namespace: v1alpha1.SystemNamespace, Name: name}, lease); {
	case apierrors.IsNotFound(err):
		return "", nil
	case apierrors.IsForbidden(err):
		return "", fmt.Errorf("%w: checking whether %s %s is running requires access to Lease %s/%s; use an administrator's kubeconfig or --force", errLeaseForbidden, article(by), by, v1alpha1.SystemNamespace, name)
	case err != nil:
		return "", fmt.Errorf("reading Lease %s/%s: %w", v1alpha1.SystemNamespace, name, err)
	}
	o := &Objects{Now: h.clock.now()}
	ago, renewed := o.leaseAge(lease)
	if !renewed || ago > leaseTimeout || lease.Spec.HolderIdentity == nil || *lease.Spec.HolderIdentity == "" {
		return "", nil
	}
	return fmt.Sprintf("%s %s is the leader (Lease renewed %s ago)", by, *lease.Spec.HolderIdentity, formatDuration(ago)), nil
}

// listAllCleanupItems returns the Machines and, unless agent is true, the Nodes that have Fairlead
// metadata. warning is set if listing Nodes is forbidden.
func (h *Hub) listAllCleanupItems(ctx context.Context, machine schema.GroupVersionKind, agent bool) (out []cleanupItem, warning string, err error) {
	if !machine.Empty() {
		var forbidden bool
		if out, forbidden, err = h.listCleanupItems(ctx, lifecycle.Machines, machine); err == nil && forbidden {
			err = errors.New("no permission to list Machines in all namespaces; use a cluster administrator's kubeconfig")
		}
	}
	if err != nil || agent {
		return out, "", err
	}
	nodes, forbidden, err := h.listCleanupItems(ctx, lifecycle.Nodes, corev1.SchemeGroupVersion.WithKind("Node"))
	if forbidden {
		warning = "skipped Nodes: no permission to list them"
	}
	return append(out, nodes...), warning, err
}

// listCleanupItems returns the objects of one kind that have Fairlead metadata, sorted by namespace
// and name.
func (h *Hub) listCleanupItems(ctx context.Context, of lifecycle.Kind, kind schema.GroupVersionKind) (out []cleanupItem, forbidden bool, err error) {
	page := &unstructured.UnstructuredList{}
	page.SetGroupVersionKind(kind.GroupVersion().WithKind(kind.Kind + "List"))
	o := &Objects{}
	resource := strings.ToLower(string(of)) + "s"
	all, err := list(ctx, h, o, resource, page, func(l *unstructured.UnstructuredList) []unstructured.Unstructured { return l.Items })
	if err != nil {
		return nil, false, err
	}
	for _, m := range all {
		if keys := managedKeys(of, m); len(keys) > 0 {
			out = append(out, cleanupItem{m, of, &CleanupLine{Namespace: m.GetNamespace(), Name: m.GetName(), Deleting: m.GetDeletionTimestamp() != nil, RemovedKeys: keys}})
		}
	}
	slices.SortFunc(out, func(a, b cleanupItem) int { return a.line.compare(b.line) })
	return out, o.isForbidden(resource), nil
}

// managedKeys returns the sorted keys of the annotations and labels that Fairlead set on a Machine
// or Node.
func managedKeys(of lifecycle.Kind, m *unstructured.Unstructured) []string {
	had, keeps := m.GetAnnotations(), of.Strip(m.GetAnnotations())
	var out []string
	for key := range had {
		if _, stays := keeps[key]; !stays {
			out = append(out, key)
		}
	}
	if of == lifecycle.Machines && ownsNameLabel(m) {
		out = append(out, labelKeyPrefix+lifecycle.NameLabel)
	}
	slices.Sort(out)
	return out
}

// labelKeyPrefix distinguishes label keys from annotation keys in the output.
const labelKeyPrefix = "label "

// ownsNameLabel reports whether Fairlead is the only field manager of the Machine's
// loadbalancer.cluster.x-k8s.io/name label.
func ownsNameLabel(m *unstructured.Unstructured) bool {
	if _, has := m.GetLabels()[lifecycle.NameLabel]; !has {
		return false
	}
	ours := false
	for _, by := range m.GetManagedFields() {
		var fields struct {
			Metadata struct {
				Labels map[string]any `json:"f:labels"`
			} `json:"f:metadata"`
		}
		if by.FieldsV1 == nil || json.Unmarshal(by.FieldsV1.GetRawBytes(), &fields) != nil {
			continue
		}
		if _, owns := fields.Metadata.Labels["f:"+lifecycle.NameLabel]; owns {
			if by.Manager != kube.FieldManager {
				return false
			}
			ours = true
		}
	}
	return ours
}

// pauseReason returns a reason if a Machine or its Cluster is paused or in a clusterctl move, and
// "" otherwise. It stores the result for each Cluster in cache.
func (h *Hub) pauseReason(ctx context.Context, u *unstructured.Unstructured, cache map[types.NamespacedName]string) (string, error) {
	m := machines.Read(u)
	if reason := m.PauseReason(); reason != "" {
		return reason, nil
	}
	key := types.NamespacedName{Namespace: u.GetNamespace(), Name: m.Cluster()}
	reason, known := cache[key]
	if known || key.Name == "" {
		return reason, nil
	}
	c, err := contract.GetCluster(ctx, h.client, h.client.RESTMapper(), key)
	switch {
	case err != nil:
		return "", err
	case c == nil:
	case contract.IsPaused(c):
		reason = "the Machine's Cluster is paused"
	case contract.IsMoving(c):
		reason = "the Machine's Cluster is being moved to another management cluster"
	}
	cache[key] = reason
	return reason, nil
}

// removeMetadata removes Fairlead's annotations and labels from a Machine or Node. It ignores
// NotFound errors.
func (h *Hub) removeMetadata(ctx context.Context, m *cleanupItem) error {
	err := retry.RetryOnConflict(retry.DefaultBackoff, func() error {
		next := m.DeepCopy()
		if m.kind == lifecycle.Machines && ownsNameLabel(m.Unstructured) {
			labels := maps.Clone(next.GetLabels())
			delete(labels, lifecycle.NameLabel)
			next.SetLabels(labels)
		}
		next.SetAnnotations(m.kind.Strip(m.GetAnnotations()))
		err := h.client.Patch(ctx, next, client.MergeFromWithOptions(m.Unstructured, client.MergeFromWithOptimisticLock{}), client.FieldOwner(kube.FieldManager))
		if apierrors.IsConflict(err) {
			return errors.Join(h.client.Get(ctx, client.ObjectKeyFromObject(m), m.Unstructured), err)
		}
		return err
	})
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("removing Fairlead metadata: %w", err)
	}
	return nil
}
