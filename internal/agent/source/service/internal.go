package service

import (
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	v1 "k8s.io/api/core/v1"
)

// publicValues lists the annotations that choose between a public and an internal load balancer,
// with the value that means public. So do "" and "false". Any other value means internal, so that a
// misspelled value cannot expose a Service.
var publicValues = map[string]string{
	v1alpha1.AnnotationInternal: "false",

	"service.beta.kubernetes.io/aws-load-balancer-internal":              "false",
	"service.beta.kubernetes.io/aws-load-balancer-scheme":                "internet-facing",
	"service.beta.kubernetes.io/azure-load-balancer-internal":            "false",
	"networking.gke.io/load-balancer-type":                               "external",
	"cloud.google.com/load-balancer-type":                                "external",
	"service.beta.kubernetes.io/openstack-internal-load-balancer":        "false",
	"service.beta.kubernetes.io/oci-load-balancer-internal":              "false",
	"oci-network-load-balancer.oraclecloud.com/internal":                 "false",
	"service.beta.kubernetes.io/alibaba-cloud-loadbalancer-address-type": "internet",
	"service.beta.kubernetes.io/alicloud-loadbalancer-address-type":      "internet",
	"service.kubernetes.io/ibm-load-balancer-cloud-provider-ip-type":     "public",
	"service.beta.kubernetes.io/cce-load-balancer-internal-vpc":          "false",
	"service.kubernetes.io/qcloud-loadbalancer-internal-subnetid":        "",
	"service.beta.kubernetes.io/do-loadbalancer-network":                 "external",
	"service.beta.kubernetes.io/scw-loadbalancer-private":                "false",
	"load-balancer.hetzner.cloud/disable-public-network":                 "false",
	"yandex.cloud/load-balancer-type":                                    "external",
}

// internalAnnotation returns the annotation with which s requests an internal load balancer, or "".
func (f Filter) internalAnnotation(s *v1.Service) string {
	if f.Fronts(s) && s.Annotations[v1alpha1.AnnotationInternal] == "false" {
		return "" // The cloud's annotation is meant only for the load balancer behind Fairlead.
	}
	return InternalAnnotation(s.Annotations)
}

// InternalAnnotation returns the key of an annotation that requests an internal load balancer, or "".
func InternalAnnotation(annotations map[string]string) (first string) {
	for key, value := range annotations {
		if public, ok := publicValues[key]; ok && (first == "" || key < first) && !slices.Contains([]string{"", "false", public}, strings.ToLower(strings.TrimSpace(value))) {
			first = key
		}
	}
	return first
}

// internalClass returns the class of an internal Service, or "" if there is none. replace is true
// if the Service's LoadBalancer l may have a public address and must be recreated in that class. An
// internal LoadBalancer that has an address keeps its class when the Tenant changes.
func (r *adapter) internalClass(l *clusterv1.LoadBalancer) (class string, replace bool) {
	class = r.Defaults.InternalClass()
	if l != nil && l.Annotations[v1alpha1.AnnotationInternal] != "" {
		if class == "" || len(l.Status.Addresses) > 0 {
			class = l.Spec.ClassName
		}
		return class, false
	}
	// After an edit of the class or pools, l may still have an address from an earlier pool.
	pools := r.Defaults.AddressPools(class)
	elsewhere := len(pools) > 0 && slices.ContainsFunc(deref(l).Status.Addresses, func(a clusterv1.LoadBalancerAddress) bool { return !slices.Contains(pools, a.Pool) })
	return class, class != "" && l != nil && (l.Spec.ClassName != class || len(l.Spec.AddressPools) > 0 || elsewhere)
}

// makeInternal restricts want to the internal class, which the Service requests with annotation.
// Without such a class, it closes all ports.
func (r *adapter) makeInternal(want *Desired, annotation string, l *clusterv1.LoadBalancer) {
	class, replace := r.internalClass(l)
	if class == "" || replace {
		want.Spec.Ports = nil
		if l != nil {
			want.Spec.ClassName = l.Spec.ClassName
		}
		want.Problems = slices.Insert(want.Problems, 0, Problem{Reason: ReasonNoInternalClass, Fatal: true,
			Message: "The Service is not served because the annotation " + annotation + " requests an internal load balancer, and this cluster has no usable internal class; ask the hub administrator to configure one, or remove the annotation to use an address that may be public"})
		return
	}
	if named := want.Spec.ClassName; named != "" && named != class || len(want.Spec.AddressPools) > 0 {
		want.addWarning("", ReasonSettingIgnored, "The requested class or address pool is ignored because the annotation "+annotation+" selects the internal class "+class+"; remove one of the two requests")
	}
	want.Spec.ClassName, want.Spec.AddressPools = class, nil
	want.Annotations[v1alpha1.AnnotationClass], want.Annotations[v1alpha1.AnnotationInternal] = class, "true"
}

func lacksInternalClass(problems []Problem) bool {
	return slices.ContainsFunc(problems, func(p Problem) bool { return p.Reason == ReasonNoInternalClass })
}
