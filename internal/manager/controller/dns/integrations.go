package dns

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dns"
	"fairlead.dev/fairlead/internal/dns/controller"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

func object(kind schema.GroupVersionKind, namespace, name string) *unstructured.Unstructured {
	o := setup.Unstructured(kind)
	o.SetNamespace(namespace)
	o.SetName(name)
	return o
}

// withFix adds the fix to an error from the API of an optional program.
func withFix(err error, program string) error {
	switch {
	case meta.IsNoMatchError(err):
		return fmt.Errorf("%w; install %s in the hub", err, program)
	case apierrors.IsForbidden(err):
		return fmt.Errorf("%w; %s", err, permissionHint)
	}
	return err
}

// syncCertificate applies the Certificate of an alternate endpoint, and copies its Ready condition.
// The DNSRecord owns it, so it survives a move of the name to another LoadBalancer.
func (p *planner) syncCertificate(ctx context.Context, zone *v1alpha1.DNSZone, record *v1alpha1.DNSRecord) (result reconcile.Result, err error) {
	next := record.DeepCopy()
	if issuer := zone.Spec.CertificateIssuer; issuer == nil || !record.Spec.Alternate {
		meta.RemoveStatusCondition(&next.Status.Conditions, v1alpha1.ConditionCertificateReady)
	} else if meta.IsStatusConditionTrue(record.Status.Conditions, v1alpha1.ConditionPublished) { // Otherwise the name can belong to someone else.
		o := object(schema.GroupVersionKind{Group: "cert-manager.io", Version: "v1", Kind: "Certificate"}, record.Spec.Source.Namespace, record.Name+"-tls")
		o.SetOwnerReferences([]metav1.OwnerReference{{APIVersion: v1alpha1.GroupVersion.String(), Kind: "DNSRecord", Name: record.Name, UID: record.UID}})
		o.Object["spec"] = map[string]any{
			"secretName": o.GetName(), "dnsNames": []any{record.Spec.Host},
			"issuerRef": map[string]any{"name": issuer.Name, "kind": cmp.Or(issuer.Kind, "ClusterIssuer"), "group": cmp.Or(issuer.Group, "cert-manager.io")},
		}
		ready := metav1.Condition{Status: metav1.ConditionFalse, Reason: clusterv1.ReasonPending, Message: "no issuer has processed it yet; check that cert-manager is running"}
		var applied struct {
			Status struct {
				Conditions []metav1.Condition `json:"conditions"`
			} `json:"status"`
		}
		// Without ForceOwnership, the request fails instead of changing another's Certificate.
		if err := p.m.Client.Apply(ctx, client.ApplyConfigurationFromUnstructured(o), client.FieldOwner(kube.FieldManager)); err != nil {
			ready.Reason, ready.Message = clusterv1.ReasonWriteFailed, withFix(err, "cert-manager").Error()
		} else if err := runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, &applied); err != nil {
			return result, err
		} else if c := meta.FindStatusCondition(applied.Status.Conditions, "Ready"); c != nil {
			ready.Status, ready.Message = c.Status, c.Message
		}
		result.RequeueAfter = p.backoff.When(record.Name)
		if ready.Status == metav1.ConditionTrue {
			p.backoff.Forget(record.Name)
			result.RequeueAfter = controller.Resync
			ready.Reason = clusterv1.ReasonReady
		}
		conditions.Set(&next.Status.Conditions, record.Generation, v1alpha1.ConditionCertificateReady, ready.Status, ready.Reason,
			diagnostic.Sentence(diagnostic.Truncate(fmt.Sprintf("Certificate %s/%s: %s", o.GetNamespace(), o.GetName(), ready.Message), 1024)))
	}
	if _, err = kube.PatchStatusWithLock(ctx, p.m.Client, record, next); err != nil {
		return reconcile.Result{}, fmt.Errorf("DNSRecord %s: %w", record.Name, err)
	}
	return result, nil
}

// externalDNS publishes records as DNSEndpoint objects. It checks only the ownership of those
// objects. The registry of external-dns protects the records on the DNS server.
type externalDNS struct {
	m      *setup.Manager
	labels map[string]string
}

const ownerAnnotation = "fairlead.dev/dns-owner"

func dnsEndpoint(host string) *unstructured.Unstructured {
	return object(schema.GroupVersionKind{Group: "externaldns.k8s.io", Version: "v1alpha1", Kind: "DNSEndpoint"}, v1alpha1.SystemNamespace, recordName(host))
}

// Get returns no targets, so that Set always runs and checks the progress of external-dns.
func (e *externalDNS) Get(ctx context.Context, name string) (dns.Record, error) {
	o := dnsEndpoint(name)
	if err := e.m.GetAPIReader().Get(ctx, client.ObjectKeyFromObject(o), o); err != nil {
		return dns.Record{Name: name}, withFix(client.IgnoreNotFound(err), "the DNSEndpoint CRD of external-dns")
	}
	return dns.Record{Name: name, Owner: cmp.Or(o.GetAnnotations()[ownerAnnotation], "another DNSEndpoint")}, nil
}

func (e *externalDNS) Set(ctx context.Context, _, desired dns.Record) error {
	o := dnsEndpoint(desired.Name)
	if len(desired.Targets) == 0 {
		return client.IgnoreNotFound(e.m.Client.Delete(ctx, o))
	}
	o.SetLabels(e.labels)
	o.SetAnnotations(map[string]string{ownerAnnotation: desired.Owner})
	desired.Owner = ""
	var endpoints []any
	for _, s := range desired.RRSets() {
		var targets []any
		for _, v := range s.Values {
			targets = append(targets, strings.TrimSuffix(v, "."))
		}
		endpoints = append(endpoints, map[string]any{"dnsName": desired.Name, "recordType": s.Type, "recordTTL": int64(s.TTL), "targets": targets})
	}
	o.Object["spec"] = map[string]any{"endpoints": endpoints}
	if err := e.m.Client.Apply(ctx, client.ApplyConfigurationFromUnstructured(o), client.FieldOwner(kube.FieldManager), client.ForceOwnership); err != nil {
		return withFix(err, "the DNSEndpoint CRD of external-dns")
	}
	if observed, _, _ := unstructured.NestedInt64(o.Object, "status", "observedGeneration"); observed != o.GetGeneration() {
		return fmt.Errorf("%w until external-dns reads DNSEndpoint %s/%s; check that it runs with --source=crd", dns.ErrPending, o.GetNamespace(), o.GetName())
	}
	return nil
}
