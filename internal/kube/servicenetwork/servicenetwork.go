// Package servicenetwork finds the ranges from which a cluster allocates ClusterIPs.
package servicenetwork

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	networkingv1beta1 "k8s.io/api/networking/v1beta1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Read returns the ranges from which a cluster allocates ClusterIPs, so that callers can keep them from being
// used as targets. It returns at least one range, or an error. In a cluster without ServiceCIDRs, it needs the
// permission to create Services in Fairlead's namespace, but creates none.
func Read(ctx context.Context, reader client.Reader, writer client.Writer) ([]netip.Prefix, error) {
	cidrs, err := listServiceCIDRs(ctx, reader)
	if err != nil {
		return nil, fmt.Errorf("listing ServiceCIDRs: %w", err)
	}
	if len(cidrs) == 0 {
		cidrs, err = probeAllocator(ctx, writer)
		if err != nil {
			return nil, fmt.Errorf("finding the Service network with a dry run, because there are no ServiceCIDRs: %w", err)
		}
	}

	var networks []netip.Prefix
	for _, cidr := range cidrs {
		network, err := netip.ParsePrefix(cidr)
		if err != nil {
			return nil, fmt.Errorf("parsing the Service network: %w", err)
		}
		networks = append(networks, network.Masked())
	}
	return networks, nil
}

// listServiceCIDRs returns the ClusterIP ranges in the cluster's ServiceCIDR objects, or none if it does not serve
// that API. Read needs all ranges, so that no ClusterIP can be used as a target. If there are none, Read
// falls back to probeAllocator.
func listServiceCIDRs(ctx context.Context, reader client.Reader) ([]string, error) {
	var cidrs []string
	stable := &networkingv1.ServiceCIDRList{}
	err := reader.List(ctx, stable)
	if !isUnserved(err) {
		for i := range stable.Items {
			cidrs = append(cidrs, stable.Items[i].Spec.CIDRs...)
		}
		return cidrs, err
	}

	// Kubernetes 1.31 and 1.32 can enable the beta API, which lets administrators add ranges.
	// probeAllocator would miss those, because it learns only one range per IP family.
	beta := &networkingv1beta1.ServiceCIDRList{}
	if err := reader.List(ctx, beta); err != nil && !isUnserved(err) {
		return nil, err
	}
	for i := range beta.Items {
		cidrs = append(cidrs, beta.Items[i].Spec.CIDRs...)
	}
	return cidrs, nil
}

// isUnserved reports whether a request failed because the cluster does not serve that API version.
func isUnserved(err error) bool { return apierrors.IsNotFound(err) || meta.IsNoMatchError(err) }

// probeAllocator finds the Service network of a cluster that has no ServiceCIDR objects. In a dry run, it
// creates a Service with a multicast ClusterIP of each family, and reads the valid range from the refusal. That
// text is the only place where these API servers publish their ranges. The refusal precedes validating admission
// and quotas, so those cannot hide it.
func probeAllocator(ctx context.Context, writer client.Writer) ([]string, error) {
	var cidrs []string
	for _, address := range []string{"224.0.0.1", "ff02::1"} {
		service := &corev1.Service{
			ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: "fairlead-network-probe"},
			Spec:       corev1.ServiceSpec{ClusterIP: address, Ports: []corev1.ServicePort{{Port: 9}}},
		}
		err := writer.Create(ctx, service, client.DryRunAll)
		if err == nil {
			return nil, fmt.Errorf("the API server accepted the ClusterIP %s", address)
		}
		if !apierrors.IsInvalid(err) {
			return nil, err
		}

		if _, cidr, found := strings.Cut(err.Error(), "The range of valid IPs is "); found {
			cidrs = append(cidrs, cidr)
		} else if !strings.Contains(err.Error(), "not configured on this cluster") {
			return nil, err
		}
	}

	if len(cidrs) == 0 {
		return nil, errors.New("the API server refused both IP families")
	}
	return cidrs, nil
}
