package dns

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const (
	// certificateResync is how soon a renewal is noticed. Certificates are not watched.
	certificateResync = 2 * time.Minute
	// maxOutdatedMachines is the API's limit on status.certificate.outdatedMachines.
	maxOutdatedMachines = 32
)

// certificateStatus is the part of a cert-manager Certificate's status that Fairlead reads.
type certificateStatus struct {
	Conditions []metav1.Condition `json:"conditions"`
	NotBefore  metav1.Time        `json:"notBefore"`
	NotAfter   metav1.Time        `json:"notAfter"`
}

// syncCertificate requests a cert-manager Certificate for a name in a LoadBalancer's spec.alternateEndpoints,
// if the zone has an issuer, and sets the DNSRecord's CertificateReady condition. It waits until the name is
// published.
func (p *planner) syncCertificate(ctx context.Context, zone *v1alpha1.DNSZone, record *v1alpha1.DNSRecord) (reconcile.Result, error) {
	var result reconcile.Result
	next := record.DeepCopy()
	switch issuer := zone.Spec.CertificateIssuer; {
	case issuer == nil || !record.Spec.Alternate:
		meta.RemoveStatusCondition(&next.Status.Conditions, v1alpha1.ConditionCertificateReady)
		next.Status.Certificate = nil
	case meta.IsStatusConditionTrue(record.Status.Conditions, v1alpha1.ConditionPublished): // Otherwise the name can belong to someone else.
		problem, err := p.certificateProblem(ctx, zone, next)
		if err != nil {
			return result, err
		}

		set := conditions.Setter(&next.Status.Conditions, record.Generation)
		name := "Certificate " + record.Spec.Source.Namespace + "/" + certificateName(record)
		if problem != nil {
			message := problem.Message
			if problem.Reason != v1alpha1.ReasonMachinesOutdated { // That message needs its whole length for a command.
				message = name + ": " + message
			}
			set(v1alpha1.ConditionCertificateReady, metav1.ConditionFalse, problem.Reason, diagnostic.Sentence(message))
			result.RequeueAfter = p.backoff.When(record.Name)
		} else {
			set(v1alpha1.ConditionCertificateReady, metav1.ConditionTrue, clusterv1.ReasonReady, name+" is ready.")
			p.backoff.Forget(record.Name)
			result.RequeueAfter = certificateResync
		}
	}

	if _, err := kube.PatchStatusWithLock(ctx, p.m.Client, record, next); err != nil {
		return reconcile.Result{}, fmt.Errorf("DNSRecord %s: %w", record.Name, err)
	}
	return result, nil
}

// certificateName returns the name of a DNSRecord's Certificate, and of its Secret.
func certificateName(record *v1alpha1.DNSRecord) string { return record.Name + "-tls" }

// certificateProblem applies the Certificate and updates record.Status.Certificate. It returns why clients
// may not get the current certificate, or nil.
func (p *planner) certificateProblem(ctx context.Context, zone *v1alpha1.DNSZone, record *v1alpha1.DNSRecord) (*diagnostic.Problem, error) {
	status, err := p.applyCertificate(ctx, zone, record)
	if err != nil {
		return &diagnostic.Problem{Reason: clusterv1.ReasonWriteFailed, Message: withFix(err, "cert-manager").Error()}, nil
	}
	ready := meta.FindStatusCondition(status.Conditions, "Ready")
	if ready == nil {
		return diagnostic.Problemf(clusterv1.ReasonPending, "no issuer has processed it yet; check that cert-manager is running"), nil
	}
	if ready.Status != metav1.ConditionTrue {
		return &diagnostic.Problem{Reason: clusterv1.ReasonPending, Message: ready.Message}, nil
	}
	if status.NotAfter.IsZero() || status.NotBefore.IsZero() {
		return nil, nil
	}

	record.Status.Certificate = issuedCertificate(record.Status.Certificate, status, metav1.Now().Rfc3339Copy())
	return p.outdatedMachinesProblem(ctx, record)
}

// applyCertificate creates or updates the cert-manager Certificate for a DNSRecord, and returns its
// status. Only a LoadBalancer's alternate endpoints get one, typically a second name for a cluster's
// API server. Fairlead does not serve the certificate: the user passes its Secret to the control plane
// Machines. The DNSRecord is the owner, so the Certificate survives when the name moves to another
// LoadBalancer.
func (p *planner) applyCertificate(ctx context.Context, zone *v1alpha1.DNSZone, record *v1alpha1.DNSRecord) (certificateStatus, error) {
	issuer := zone.Spec.CertificateIssuer
	kind := schema.GroupVersionKind{Group: "cert-manager.io", Version: "v1", Kind: "Certificate"}
	o := object(kind, record.Spec.Source.Namespace, certificateName(record))
	o.SetOwnerReferences([]metav1.OwnerReference{{APIVersion: v1alpha1.GroupVersion.String(), Kind: "DNSRecord", Name: record.Name, UID: record.UID}})
	o.Object["spec"] = map[string]any{
		"secretName": o.GetName(),
		"dnsNames":   []any{record.Spec.Host},
		"issuerRef":  map[string]any{"name": issuer.Name, "kind": cmp.Or(issuer.Kind, "ClusterIssuer"), "group": cmp.Or(issuer.Group, kind.Group)},
	}

	var applied struct {
		Status certificateStatus `json:"status"`
	}
	// Without ForceOwnership, the request fails instead of changing another's Certificate.
	err := p.m.Client.Apply(ctx, client.ApplyConfigurationFromUnstructured(o), client.FieldOwner(kube.FieldManager))
	if err == nil {
		err = runtime.DefaultUnstructuredConverter.FromUnstructured(o.Object, &applied)
	}
	return applied.Status, err
}

// issuedCertificate returns the value of status.certificate. When the expiry time changes, it records now as
// the issue time. NotBefore does not show when a certificate was renewed, because issuers set it up to an hour
// into the past, so it is used only for the first certificate.
func issuedCertificate(previous *v1alpha1.IssuedCertificate, status certificateStatus, now metav1.Time) *v1alpha1.IssuedCertificate {
	switch {
	case previous == nil:
		return &v1alpha1.IssuedCertificate{IssueTime: status.NotBefore, NotAfter: status.NotAfter}
	case previous.NotAfter.Equal(&status.NotAfter):
		return &v1alpha1.IssuedCertificate{IssueTime: previous.IssueTime, NotAfter: previous.NotAfter}
	}
	return &v1alpha1.IssuedCertificate{IssueTime: now, NotAfter: status.NotAfter}
}

// outdatedMachinesProblem returns a problem if control plane Machines have an earlier certificate than the
// record, and lists them in the record's status. A Machine gets its copy with its bootstrap data, and never again.
func (p *planner) outdatedMachinesProblem(ctx context.Context, record *v1alpha1.DNSRecord) (*diagnostic.Problem, error) {
	control, machines, err := p.controlPlaneOf(ctx, record.Spec.Source)
	if err != nil || control.Object == nil || !mentions(control.Object, certificateName(record)) {
		return nil, err
	}

	issued := record.Status.Certificate.IssueTime
	var outdated []string
	for i := range machines {
		m := &machines[i]
		if at, done := bootstrapTime(m); done && at.Before(issued.Time) && m.GetDeletionTimestamp() == nil {
			outdated = append(outdated, m.GetName())
		}
	}
	if len(outdated) == 0 {
		return nil, nil
	}
	slices.Sort(outdated)
	record.Status.Certificate.OutdatedMachines = outdated[:min(len(outdated), maxOutdatedMachines)]
	message := outdatedMessage(outdated, rolloutAdvice(control.Object, issued.Time))
	return &diagnostic.Problem{Reason: v1alpha1.ReasonMachinesOutdated, Message: message}, nil
}

// outdatedMessage names the Machines only if that leaves room for the whole advice, which has a command.
func outdatedMessage(machines []string, advice string) string {
	const format = "%s serve the previous certificate. %s"
	message := fmt.Sprintf(format, "The Machines "+strings.Join(machines, ", "), advice)
	if len(message) < conditions.MaxMessage { // The caller adds a period.
		return message
	}
	return fmt.Sprintf(format, "The status.certificate.outdatedMachines", advice)
}

// controlPlaneOf returns the control plane object and the Machines behind the LoadBalancer of a name. It
// returns neither if the name does not belong to the control plane of a Cluster.
func (p *planner) controlPlaneOf(ctx context.Context, source v1alpha1.DNSSource) (contract.Reference, []unstructured.Unstructured, error) {
	l := &clusterv1.LoadBalancer{}
	err := p.m.Client.Get(ctx, client.ObjectKey{Namespace: source.Namespace, Name: source.Name}, l)
	name := targetstate.ClusterName(l)
	if err != nil || l.Spec.Role != clusterv1.RoleControlPlane || name == "" {
		return contract.Reference{}, nil, client.IgnoreNotFound(err)
	}

	reader, mapper := p.m.GetAPIReader(), p.m.GetRESTMapper()
	cluster, err := contract.GetCluster(ctx, reader, mapper, client.ObjectKey{Namespace: l.Namespace, Name: name})
	if err != nil || cluster == nil {
		return contract.Reference{}, nil, err
	}
	control, err := contract.Resolve(ctx, reader, mapper, cluster, "controlPlaneRef")
	if err != nil {
		return control, nil, err
	}

	machines := &unstructured.UnstructuredList{}
	machines.SetGroupVersionKind(cluster.GroupVersionKind().GroupVersion().WithKind("MachineList"))
	err = reader.List(ctx, machines, client.InNamespace(l.Namespace),
		client.MatchingLabels{clusterv1.ClusterNameLabel: name}, client.HasLabels{targetstate.ControlPlaneLabel})
	if err != nil {
		return control, nil, fmt.Errorf("listing the Machines of Cluster %s/%s: %w", l.Namespace, name, err)
	}
	return control, machines.Items, nil
}

// mentions reports whether a field in the spec of o has the given value. Each control plane provider has
// its own field for files from a Secret.
func mentions(o *unstructured.Unstructured, value string) bool {
	spec, err := json.Marshal(o.Object["spec"])
	return err == nil && strings.Contains(string(spec), strconv.Quote(value))
}

// bootstrapTime returns when a Machine's bootstrap data was generated, or false if it has none yet. That time
// shows which certificate the Machine has. Its creation time does not, because the first Machine is created
// before the certificate and waits for it.
func bootstrapTime(machine *unstructured.Unstructured) (time.Time, bool) {
	var parsed struct {
		Status struct {
			Conditions []metav1.Condition `json:"conditions"`
		} `json:"status"`
	}
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(machine.Object, &parsed); err != nil {
		return time.Time{}, false
	}

	for _, c := range parsed.Status.Conditions {
		if c.Type == "BootstrapConfigReady" || c.Type == "BootstrapReady" { // v1beta2 and v1beta1
			return c.LastTransitionTime.Time, c.Status == metav1.ConditionTrue
		}
	}
	return time.Time{}, false
}

// rolloutAdvice says how to replace the Machines of a control plane that were created before a time.
func rolloutAdvice(controlPlane *unstructured.Unstructured, before time.Time) string {
	if controlPlane.GetKind() != "KubeadmControlPlane" {
		return fmt.Sprintf("Replace them one at a time with: kubectl -n %s delete machine NAME", controlPlane.GetNamespace())
	}

	patch := `{"spec":{"rollout":{"after":%q}}}`
	if controlPlane.GroupVersionKind().Version == "v1beta1" {
		patch = `{"spec":{"rolloutAfter":%q}}`
	}
	return fmt.Sprintf("Run `kubectl -n %s patch kcp %s --type=merge -p '%s'`",
		controlPlane.GetNamespace(), controlPlane.GetName(), fmt.Sprintf(patch, before.UTC().Format(time.RFC3339)))
}
