package clusterendpoint

import (
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	rules "fairlead.dev/fairlead/internal/model/capi/endpoint"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// EventSourceRangesMismatch: the control plane's LoadBalancer admits other clients than the Cluster requests;
// edit the LoadBalancer's spec.sourceRanges, or the Cluster's annotation.
const EventSourceRangesMismatch = "LoadBalancerSourceRangesMismatch"

// maxListedRanges limits the source ranges that an event quotes.
const maxListedRanges = 8

// clientRequest is a Cluster's request to restrict the clients of its API servers.
type clientRequest struct {
	// origin names the annotation or field with the request. It is empty if the Cluster makes none.
	origin string
	ranges []string
}

// requestedClients reads the source ranges in a Cluster's annotation, and in the allow list of its InfraCluster,
// which may be nil. It returns an error if either is invalid.
func requestedClients(c *unstructured.Unstructured, control contract.Reference, infra *rules.InfraCluster) (clientRequest, error) {
	var request clientRequest
	add := func(origin string, entries []string) error {
		ranges, err := rules.ParseSourceRanges(entries)
		if err != nil {
			return fmt.Errorf("in %s, %w: use entries such as 192.0.2.0/24 and 2001:db8::/64", origin, err)
		}
		request.origin = origin
		request.ranges = append(request.ranges, ranges...)
		return nil
	}

	if entries, field := infra.AllowList(); len(entries) > 0 {
		if err := add(fmt.Sprintf("%s of %s %s", field, infra.Kind, infra.Name), entries); err != nil {
			return request, err
		}
	}
	list, isSet := annotationOf(c, control, clusterv1.SourceRangesAnnotation)
	if !isSet {
		return request, nil
	}

	var entries []string
	if strings.TrimSpace(list) != "" {
		entries = strings.Split(list, ",")
	}
	err := add("the annotation "+clusterv1.SourceRangesAnnotation, entries)
	return request, err
}

// unreadRestriction names an object that exists and could hold source ranges for Cluster c, but that the controller
// is forbidden to read. It returns "" if there is none.
func unreadRestriction(c *unstructured.Unstructured, infra, control contract.Reference) string {
	isUnread := func(r contract.Reference) bool { return r.Name != "" && r.Object == nil && !r.Missing }
	_, clusterDecides := c.GetAnnotations()[clusterv1.SourceRangesAnnotation]
	switch {
	case isUnread(control) && !clusterDecides:
		return control.String()
	case isUnread(infra) && len(rules.InfraRuleFor(infra.Kind.Group, infra.Kind.Kind).AllowLists) > 0:
		return infra.String()
	}
	return ""
}

// desiredSourceRanges returns spec.sourceRanges for the LoadBalancer of a Cluster: the administrator's ranges,
// and those that the Cluster requests. It returns an error if the request is invalid, or if the administrator
// has set no ranges. Fairlead cannot derive those, because Machines connect before they report their addresses.
func (r *Reconciler) desiredSourceRanges(c *unstructured.Unstructured, control contract.Reference, infra *rules.InfraCluster) ([]string, error) {
	request, err := requestedClients(c, control, infra)
	if err != nil {
		return nil, err
	}
	if request.origin != "" && len(r.SourceRanges) == 0 {
		return nil, fmt.Errorf("%s would lock out the Cluster's nodes and Cluster API: ask the administrator to list their networks "+
			"in the flag --control-plane-source-ranges of %s", request.origin, r.Component.Name)
	}
	return rules.ParseSourceRanges(slices.Concat(r.SourceRanges, request.ranges))
}

// sourceRangesCause returns a message if l admits other clients than its Cluster requests, and "" otherwise.
// Fairlead does not correct l, because a narrower list resets connections at once. l may be nil.
func (r *Reconciler) sourceRangesCause(
	c *unstructured.Unstructured, control contract.Reference, infra *rules.InfraCluster, l *clusterv1.LoadBalancer,
) string {
	if l == nil {
		return ""
	}
	want, err := r.desiredSourceRanges(c, control, infra)
	if err != nil {
		return fmt.Sprintf("the source ranges of LoadBalancer %s are unchanged, because %v", l.Name, err)
	}

	// The administrator's ranges alone do not apply to a LoadBalancer that a user wrote.
	request, _ := requestedClients(c, control, infra)
	isGenerated := slices.ContainsFunc(l.OwnerReferences, func(owner metav1.OwnerReference) bool { return owner.UID == c.GetUID() })
	if request.origin == "" && (!isGenerated || len(want) == 0) {
		return ""
	}

	have, _ := rules.ParseSourceRanges(l.Spec.SourceRanges)
	if slices.Equal(have, want) {
		return ""
	}
	admitted := "all clients"
	if len(l.Spec.SourceRanges) > 0 {
		admitted = diagnostic.List(l.Spec.SourceRanges, maxListedRanges)
	}
	return fmt.Sprintf("LoadBalancer %s admits %s, but the Cluster requests %s: Fairlead sets source ranges only when it creates "+
		"a LoadBalancer, so edit its spec.sourceRanges", l.Name, admitted, diagnostic.List(want, maxListedRanges))
}
