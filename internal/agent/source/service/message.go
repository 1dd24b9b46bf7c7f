package service

import (
	"context"
	"regexp"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
)

// These patterns match the parts of a message that refer to hub objects.
var (
	// fieldPrefix matches a field path in a message, such as "spec.ports[0].port: ". It captures the
	// first two elements ("spec.ports") and the rest of the path.
	fieldPrefix   = regexp.MustCompile(`\b((?:spec|metadata)\.\w+)([\w.\[\]]*): `)
	groupMention  = regexp.MustCompile(`TargetGroup \S+: | \(target "[^"]*" in TargetGroup \S+\)`)
	holderMention = regexp.MustCompile(`by LoadBalancer [a-z0-9.-]*[a-z0-9]`)
)

// serviceFields maps the fields of hub objects to the Service settings that they come from. The
// value is empty if there is no such setting.
var serviceFields = map[string]string{
	"spec.addressPools":           "annotation " + v1alpha1.AnnotationAddressPool,
	"spec.className":              "spec.loadBalancerClass or annotation " + v1alpha1.AnnotationClass,
	"spec.drainTimeout":           "annotation " + v1alpha1.AnnotationDrainTimeout,
	"spec.healthCheck":            "spec.externalTrafficPolicy",
	"spec.proxyProtocol":          "annotation " + v1alpha1.AnnotationProxyProtocol,
	"spec.sessionAffinityTimeout": "spec.sessionAffinityConfig",
	"spec.sharingKey":             "annotation " + v1alpha1.AnnotationSharingKey,
	"spec.sourceRanges":           "spec.loadBalancerSourceRanges",
	"metadata.namespace":          "",
	"spec.idleTimeout":            "annotation " + v1alpha1.AnnotationIdleTimeout,
	"spec.proxy":                  "",
	"spec.selector":               "",
	"spec.targets":                "",
}

var serviceAdvice = strings.NewReplacer(
	"PROXY protocol; disable it", "PROXY protocol; remove the annotation "+v1alpha1.AnnotationProxyProtocol,
	"PROXY protocol over UDP; disable it", "PROXY protocol over UDP; remove the annotation "+v1alpha1.AnnotationProxyProtocol,
	"this port to another load balancer", "this port to another Service",
	"Recreate the load balancer", "Recreate the Service",
	"recreate the load balancer", "recreate the Service",
	"Delete an unused load balancer", "Delete an unused Service",
)

// reword returns v.Message with references to hub objects replaced by objects that the owner of
// Service s can see. l is the Service's LoadBalancer, or nil.
func (r *adapter) reword(ctx context.Context, s *v1.Service, l *clusterv1.LoadBalancer, v Outcome) string {
	if v.Message == "" || v.OK() || v.Reason == syncer.ReasonRejectedByHub || v.Reason == ReasonNameConflict {
		return v.Message // Keep the hub's rejections verbatim, because the hub administrator needs their exact text.
	}
	message := groupMention.ReplaceAllString(v.Message, "")
	if first, _, more := strings.Cut(message, "; spec.targets["); more {
		message = first + " (further errors omitted)"
	}
	switch {
	case l == nil || r.filter.Fronts(s):
	case PodSet(&l.Spec) != "":
		message = nameTargets(message, "Pod")
	default:
		message = nameTargets(message, "Node")
	}
	message = fieldPrefix.ReplaceAllStringFunc(message, func(prefix string) string { return serviceFieldPrefix(s, prefix) })
	message = holderMention.ReplaceAllStringFunc(message, func(mention string) string {
		holder := &clusterv1.LoadBalancer{}
		if r.Hub.Get(ctx, r.HubKey(strings.TrimPrefix(mention, "by LoadBalancer ")), holder) == nil {
			if key, ok := Origin(holder); ok {
				return "by Service " + key.String()
			}
		}
		return "by another of your load balancers"
	})
	return Truncate(serviceAdvice.Replace(message))
}

// nameTargets rewrites each `target "name"` in message to use the target's kind, as in `Node
// "name"`.
func nameTargets(message, kind string) string {
	return strings.ReplaceAll(message, `target "`, kind+` "`)
}

// serviceFieldPrefix replaces a LoadBalancer field in a message, such as "spec.sourceRanges: ",
// with the Service setting that it comes from.
func serviceFieldPrefix(s *v1.Service, prefix string) string {
	path := fieldPrefix.FindStringSubmatch(prefix)
	field, known := serviceFields[path[1]]
	switch {
	case path[1] == "spec.addresses":
		_, field = requestedAddresses(s, InStatus, func(string) bool { return false })
	case path[1] == "spec.ports" && path[2] != "":
		return "" // Omit the field, because the LoadBalancer's port indexes may differ from the Service's.
	case !known:
		return prefix
	case field == "":
		return ""
	}
	return field + ": "
}
