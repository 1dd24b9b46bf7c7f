package translate

import (
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
)

// An agent shows the hub's messages unchanged on Services, Ingresses and Gateways, whose users
// cannot see hub objects. The functions in this file choose the names that such a user knows.

// serviceFields maps the fields of a LoadBalancer to the Service settings that they come from. The
// value is empty if there is no such setting. Other fields have the same name in both.
var serviceFields = map[string]string{
	"metadata.namespace":          "",
	"spec.addresses":              "spec.loadBalancerIP or annotation " + v1alpha1.AnnotationAddresses,
	"spec.addressPools":           annotationField(v1alpha1.AnnotationAddressPool),
	"spec.className":              "spec.loadBalancerClass or annotation " + v1alpha1.AnnotationClass,
	"spec.drainTimeout":           annotationField(v1alpha1.AnnotationDrainTimeout),
	"spec.forwarding":             "",
	"spec.healthCheck":            "spec.externalTrafficPolicy",
	"spec.idleTimeout":            annotationField(v1alpha1.AnnotationIdleTimeout),
	"spec.proxy":                  "",
	"spec.proxyProtocol":          annotationField(v1alpha1.AnnotationProxyProtocol),
	"spec.selector":               "",
	"spec.sessionAffinityTimeout": "spec.sessionAffinityConfig",
	"spec.sharingKey":             annotationField(v1alpha1.AnnotationSharingKey),
	"spec.sourceRanges":           "spec.loadBalancerSourceRanges",
}

func annotationField(name string) string { return "metadata.annotations[" + name + "]" }

// UserField returns the name under which the user of l knows the field at path, or "" if the user
// has no such setting.
func UserField(l *clusterv1.LoadBalancer, path string) string {
	switch kind := v1alpha1.OriginOf(l).Kind; {
	case !kind.HidesHub():
		return path
	case kind != v1alpha1.OriginService:
		return ""
	}

	for field, setting := range serviceFields {
		if path == field || isBelow(path, field) {
			return setting
		}
	}
	if isBelow(path, "spec.ports") {
		return "" // The LoadBalancer's port indexes may differ from the Service's.
	}
	return path
}

// isBelow reports whether path is a subfield or an element of field.
func isBelow(path, field string) bool {
	return strings.HasPrefix(path, field+".") || strings.HasPrefix(path, field+"[")
}

// WithField prefixes a message about the field of l at path with its UserField, if it has one.
func WithField(l *clusterv1.LoadBalancer, path, message string) string {
	field := UserField(l, path)
	if field == "" {
		return message
	}
	return field + ": " + message
}

// WithGroup prefixes a message about g with its name, if the user of l can see TargetGroups.
func WithGroup(l *clusterv1.LoadBalancer, g *v1alpha1.TargetGroup, message string) string {
	if v1alpha1.OriginOf(l).Kind.HidesHub() {
		return message
	}
	return fmt.Sprintf("TargetGroup %s: %s", g.Name, message)
}

// maxListedProblems limits the problems in the Accepted condition of a TargetGroup.
const maxListedProblems = 5

// DescribeGroupProblems summarizes the problems of g, of which there must be at least one. The
// summary for an agent's TargetGroup reaches a tenant's user, so it has no field paths. It is also
// short, because one cause usually affects many Nodes or Pods.
func DescribeGroupProblems(g *v1alpha1.TargetGroup, problems []lb.Problem) string {
	if targetNoun(g) != genericTarget || v1alpha1.OriginOf(g).Kind.HidesHub() {
		if len(problems) == 1 {
			return problems[0].Message
		}
		return fmt.Sprintf("%s (first of %d problems)", problems[0].Message, len(problems))
	}

	var clauses []string
	for _, p := range problems {
		clauses = append(clauses, p.Field+": "+p.Message)
	}
	return diagnostic.Clauses(clauses, maxListedProblems)
}

const genericTarget, podTarget = "target", "Pod"

// targetNoun returns what messages call the targets of g.
func targetNoun(g *v1alpha1.TargetGroup) string {
	switch {
	case v1alpha1.NamesNodes(g.Labels):
		return "Node"
	case isExternalHost(g):
		return "external host"
	case g.Labels[v1alpha1.LabelPods] != "":
		return podTarget
	}
	return genericTarget
}

// isExternalHost reports whether g has the addresses of a named host. The set of a Service's Pods can
// have the same prefix, but more than a hash follows it.
func isExternalHost(g *v1alpha1.TargetGroup) bool {
	rest, found := strings.CutPrefix(g.Labels[v1alpha1.LabelPods], v1alpha1.ExternalHostSetPrefix+"-")
	return found && !strings.Contains(rest, "-")
}

// targetValidator returns a validator for g and its targets.
func targetValidator(g *v1alpha1.TargetGroup) *validator {
	return &validator{
		object:     lb.ObjectRef{Kind: lb.KindTargetGroup, Namespace: g.Namespace, Name: g.Name},
		targetNoun: targetNoun(g),
	}
}

// target names a target in a message, as in `Node "worker-1"`.
func (f *validator) target(name string) string {
	return fmt.Sprintf("%s %q", f.targetNoun, name)
}
