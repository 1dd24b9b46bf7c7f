// Package cleanup removes the metadata that an uninstalled manager or agent left on Machines, Nodes
// and LoadBalancers.
//
// Without the controller, nothing else removes that metadata, and it can block deletions. Start with Run, which
// implements "fairlead manager cleanup".
package cleanup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/targetstate"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/retry"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Options configures Run.
type Options struct {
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
	kind targetstate.Kind
	line *Line
}

// Run removes Fairlead's annotations and labels from all Machines and Nodes, and calls
// onProgress after each. A failure to patch one object is recorded in the result and does not stop
// the cleanup.
func Run(ctx context.Context, h *inspect.Hub, o Options, onProgress func(Line)) (Result, error) {
	out, err := cleanMetadata(ctx, h, o, onProgress)
	if err != nil || o.Agent || out.State != Done {
		return out, err
	}
	err = reportExternalLoadBalancers(ctx, h, &out)
	return out, err
}

// reportExternalLoadBalancers names the Services that a cloud may still bill. It does not delete them, because
// the proxies behind them serve without a manager.
func reportExternalLoadBalancers(ctx context.Context, h *inspect.Hub, out *Result) error {
	services := &corev1.ServiceList{}
	err := h.Client.List(ctx, services, client.InNamespace(v1alpha1.SystemNamespace), client.HasLabels{v1alpha1.LabelExternalLoadBalancer})
	if err != nil && !apierrors.IsForbidden(err) {
		return fmt.Errorf("listing the Services of external load balancers: %w", err)
	}

	var names []string
	for _, s := range services.Items {
		names = append(names, s.Name)
	}
	if len(names) > 0 {
		out.State = Incomplete
		out.Message = "external load balancers remain, and may be billed: " + diagnostic.List(names, output.MaxListedNames)
		out.Fix = fmt.Sprintf("Delete them: kubectl -n %s delete services -l %s", v1alpha1.SystemNamespace, v1alpha1.LabelExternalLoadBalancer)
	}
	return nil
}

// cleanMetadata does the main work of Run. Unless forced, it changes nothing while a manager or agent is the leader,
// because that process would restore the metadata. It then cleans each Machine and Node, and verifies the result.
// With o.Agent, it finally removes the finalizers of the LoadBalancers.
func cleanMetadata(ctx context.Context, h *inspect.Hub, o Options, onProgress func(Line)) (Result, error) {
	out := Result{Machines: []Line{}}
	if !o.Force {
		leader, err := h.DescribeLeader(ctx, v1alpha1.ManagerLease)
		if err == nil && leader == "" && o.Agent {
			leader, err = h.DescribeLeader(ctx, v1alpha1.AgentLease)
		}
		if err != nil {
			return out, err
		}
		if leader != "" {
			out.State, out.Message = Rejected, leader
			out.Fix = fmt.Sprintf("Stop all %ss first, or they revert the cleanup. Use --force to skip this check.", o.component())
			if !o.DryRun {
				return out, nil
			}
		}
	}
	kind, err := contract.ServedKind(h.Client.RESTMapper(), "Machine")
	if err != nil {
		return out, fmt.Errorf("discovering the Machine API: %w", err)
	}
	found, warning, err := listAllCleanupItems(ctx, h, kind, o.Agent)
	if err != nil {
		return out, err
	}
	if !o.Agent && kind.Empty() && len(found) == 0 && warning == "" {
		out.State, out.Message, out.Fix = Done, "nothing to clean up: the Machine CRD is not installed and no Node has Fairlead metadata", ""
		return out, nil
	}
	pauseReasons := map[types.NamespacedName]string{}
	var left []string
	for i := range found {
		m := &found[i]
		blocker := ""
		if m.kind == targetstate.Machines {
			blocker, err = h.PauseReason(ctx, m.Unstructured, pauseReasons)
			if err != nil {
				return out, err
			}
		}
		switch {
		case blocker != "" && !o.IncludePaused:
			m.line.State, m.line.Message = Incomplete, blocker
			left = append(left, m.line.String()+": "+blocker)
		case o.DryRun:
			m.line.State = Planned
		default:
			if err := removeMetadata(ctx, h, m); err != nil {
				m.line.State, m.line.Message = Incomplete, err.Error()
				left = append(left, m.line.String()+": "+err.Error())
			} else {
				m.line.State = Done
			}
		}
		out.Machines = append(out.Machines, *m.line)
		onProgress(*m.line)
	}
	switch {
	case out.State == Rejected: // This is a dry run that found a running manager or agent. Keep that result.
	case o.DryRun:
		out.State = Planned
	case len(left) > 0:
		out.State, out.Message = Incomplete, diagnostic.List(left, output.MaxListedNames)
		out.Fix = "Fix any errors and run the command again. For paused Machines, unpause them or use --include-paused."
	default:
		if err := verifyCleanup(ctx, h, kind, o, &out); err != nil || out.State != Done || !o.Agent {
			return out, err
		}
		return out, removeAgentFinalizers(ctx, h, &out)
	}
	return out, nil
}

func (o *Options) component() string {
	if o.Agent {
		return "agent"
	}
	return "manager"
}

// verifyCleanup checks that Fairlead's annotations and labels have not reappeared, which would mean
// that a manager or agent is still running.
func verifyCleanup(ctx context.Context, h *inspect.Hub, kind schema.GroupVersionKind, o Options, out *Result) error {
	again, warning, err := listAllCleanupItems(ctx, h, kind, o.Agent)
	if err != nil {
		return err
	}
	by := o.component()
	out.State, out.Message = Done, fmt.Sprintf("cleaned up %s", out.summary())
	if warning != "" {
		out.Message += "; " + warning
	}
	if len(again) > 0 {
		out.State, out.Message = Incomplete, fmt.Sprintf("Fairlead's annotations or labels reappeared on %s, so %s is still running", again[0].line, output.WithArticle(by))
		out.Fix = fmt.Sprintf("Stop all %ss and run the command again.", by)
	}
	return nil
}

// listAllCleanupItems returns the Machines and, unless agent is true, the Nodes that have Fairlead
// metadata. warning is set if listing Nodes is forbidden.
func listAllCleanupItems(ctx context.Context, h *inspect.Hub, machine schema.GroupVersionKind, agent bool) (out []cleanupItem, warning string, err error) {
	if !machine.Empty() {
		var forbidden bool
		out, forbidden, err = listCleanupItems(ctx, h, targetstate.Machines, machine)
		if err == nil && forbidden {
			err = errors.New("no permission to list Machines in all namespaces; use a cluster administrator's kubeconfig")
		}
	}
	if err != nil || agent {
		return out, "", err
	}
	nodes, forbidden, err := listCleanupItems(ctx, h, targetstate.Nodes, corev1.SchemeGroupVersion.WithKind("Node"))
	if forbidden {
		warning = "skipped Nodes: no permission to list them"
	}
	return append(out, nodes...), warning, err
}

// listCleanupItems returns the objects of one kind that have Fairlead metadata, sorted by namespace
// and name.
func listCleanupItems(ctx context.Context, h *inspect.Hub, of targetstate.Kind, kind schema.GroupVersionKind) (out []cleanupItem, forbidden bool, err error) {
	page := &unstructured.UnstructuredList{}
	page.SetGroupVersionKind(kind.GroupVersion().WithKind(kind.Kind + "List"))
	o := &inspect.Objects{}
	resource := strings.ToLower(string(of)) + "s"
	all, err := inspect.List(ctx, h, o, resource, page, func(l *unstructured.UnstructuredList) []unstructured.Unstructured { return l.Items })
	if err != nil {
		return nil, false, err
	}
	for _, m := range all {
		if keys := managedKeys(of, m); len(keys) > 0 {
			out = append(out, cleanupItem{m, of, &Line{Namespace: m.GetNamespace(), Name: m.GetName(), Deleting: m.GetDeletionTimestamp() != nil, RemovedKeys: keys}})
		}
	}
	slices.SortFunc(out, func(a, b cleanupItem) int { return a.line.compare(b.line) })
	return out, o.IsForbidden(resource), nil
}

// managedKeys returns the sorted keys of the annotations and labels that Fairlead set on a Machine
// or Node.
func managedKeys(of targetstate.Kind, m *unstructured.Unstructured) []string {
	had, keeps := m.GetAnnotations(), of.Strip(m.GetAnnotations())
	var out []string
	for key := range had {
		if _, stays := keeps[key]; !stays {
			out = append(out, key)
		}
	}
	if of == targetstate.Machines && ownsNameLabel(m) {
		out = append(out, labelKeyPrefix+targetstate.NameLabel)
	}
	slices.Sort(out)
	return out
}

// labelKeyPrefix distinguishes label keys from annotation keys in the output.
const labelKeyPrefix = "label "

// ownsNameLabel reports whether Fairlead is the only field manager of the Machine's
// loadbalancer.cluster.x-k8s.io/name label. Cleanup must keep the label if a user or another controller also set it.
func ownsNameLabel(m *unstructured.Unstructured) bool {
	if _, has := m.GetLabels()[targetstate.NameLabel]; !has {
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
		if _, owns := fields.Metadata.Labels["f:"+targetstate.NameLabel]; owns {
			if by.Manager != kube.FieldManager {
				return false
			}
			ours = true
		}
	}
	return ours
}

// removeMetadata removes Fairlead's annotations and labels from a Machine or Node. It ignores
// NotFound errors.
func removeMetadata(ctx context.Context, h *inspect.Hub, m *cleanupItem) error {
	err := retry.RetryOnConflict(retry.DefaultBackoff, func() error {
		next := m.DeepCopy()
		if m.kind == targetstate.Machines && ownsNameLabel(m.Unstructured) {
			labels := maps.Clone(next.GetLabels())
			delete(labels, targetstate.NameLabel)
			next.SetLabels(labels)
		}
		next.SetAnnotations(m.kind.Strip(m.GetAnnotations()))
		err := h.Client.Patch(ctx, next, client.MergeFromWithOptions(m.Unstructured, client.MergeFromWithOptimisticLock{}), client.FieldOwner(kube.FieldManager))
		if apierrors.IsConflict(err) {
			return errors.Join(h.Client.Get(ctx, client.ObjectKeyFromObject(m), m.Unstructured), err)
		}
		return err
	})
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("removing Fairlead metadata: %w", err)
	}
	return nil
}
