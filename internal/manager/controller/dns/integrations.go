package dns

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dns"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/setup"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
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

// Get returns the owner of a name's DNSEndpoint, if there is one. It returns no targets, so that Set always
// runs and checks the progress of external-dns.
func (e *externalDNS) Get(ctx context.Context, name string) (dns.Record, error) {
	o := dnsEndpoint(name)
	if err := e.m.GetAPIReader().Get(ctx, client.ObjectKeyFromObject(o), o); err != nil {
		return dns.Record{Name: name}, withFix(client.IgnoreNotFound(err), "the DNSEndpoint CRD of external-dns")
	}
	return dns.Record{Name: name, Owner: cmp.Or(o.GetAnnotations()[ownerAnnotation], "another DNSEndpoint")}, nil
}

// Set applies the DNSEndpoint for a record, or deletes it if the record has no targets. It returns
// dns.ErrPending until external-dns has read the current generation.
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
