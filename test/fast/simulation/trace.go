package simulation

import (
	"fmt"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func (w *World) traceWrite(k kind, old, now client.Object) {
	if w.Log == nil {
		return
	}
	switch o := now.(type) {
	case nil:
		w.trace("%s %s is gone", k, keyOf(old))
	case *clusterv1.LoadBalancer:
		c := meta.FindStatusCondition(o.Status.Conditions, clusterv1.ConditionProgrammed)
		status := "-"
		if c != nil {
			status = fmt.Sprintf("%s@%d %s %s", c.Status, c.ObservedGeneration, c.Reason, c.Message)
		}
		for _, p := range o.Status.Ports {
			if p.Error != "" {
				status += fmt.Sprintf(" (%d %s)", p.Port, p.Error)
			}
		}
		for _, t := range o.Status.Targets {
			w.trace("LB %s target %s: %s %s %s", keyOf(o), t.Name, t.State, t.Reason, t.Message)
		}
		w.trace("LB %s %s generation=%d ports=%s requested=%v deleting=%v finalizers=%v: %s %v", keyOf(o), o.UID, o.Generation, describePorts(o), o.Spec.Addresses, o.DeletionTimestamp != nil, o.Finalizers, status, o.Status.Addresses)
	case *v1alpha1.Address:
		w.trace("Address %s %s %s %v", o.Name, o.UID, o.Spec.Phase, o.Spec.Holders)
	case *v1alpha1.Proxy:
		w.trace("Proxy %s %s %s applied=%v reportVersion=%s unconfirmed=%v fenced=%v hubChanged=%v epoch=%d sequence=%d", o.Name, o.Status.InstanceID, o.Status.Phase, o.Status.AppliedResourceVersions, o.Status.ReportResourceVersion, o.Status.UnconfirmedNamespaces, o.Spec.Fenced != nil, hubChanged(o), o.Status.Epoch, o.Status.Sequence)
	case *v1alpha1.ProxyReport:
		w.trace("ProxyReport %s/%s %s rejected=%d addresses=%v targets=%v claims=%v orphanedClaims=%v", o.Namespace, o.Name, o.InstanceID, len(o.Rejected), o.Addresses, o.Targets, o.AddressClaims, o.OrphanedAddressClaims)
	case *v1alpha1.TargetGroup:
		w.trace("TargetGroup %s %s %v: %v", keyOf(o), o.UID, o.Spec.Targets, o.Status.Targets)
	case *unstructured.Unstructured:
		w.trace("%s %s %s deleting %v labels %v annotations %v status %v", k, o.GetName(), o.GetUID(), o.GetDeletionTimestamp() != nil, o.GetLabels(), o.GetAnnotations(), o.Object["status"])
	case *coordinationv1.Lease:
		w.trace("Lease %s %s %s", o.Name, o.Annotations[v1alpha1.AnnotationInstanceID], o.Annotations[v1alpha1.AnnotationAppliedResourceVersions])
	default:
		w.trace("%s %s", k, keyOf(now))
	}
}

func describePorts(l *clusterv1.LoadBalancer) string {
	var out []string
	for _, p := range l.Spec.Ports {
		out = append(out, fmt.Sprintf("%d→%d", p.Port, p.TargetPort))
	}
	return strings.Join(out, ",")
}

func (w *World) trace(format string, args ...any) {
	if w.Log != nil {
		w.Log("%8s v%-5d "+format, append([]any{time.Now().Format("05.000"), w.server.version}, args...)...)
	}
}
