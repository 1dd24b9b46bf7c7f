package lbclass

import (
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// AnnotationExpose selects a class from the Tenant's spec.exposure. Its value is extern or intern.
const AnnotationExpose = "kubelb.expose"

// publicValues lists the annotations that choose between a public and an internal load balancer,
// with the value that means public. So do "" and "false". Any other value means internal, so that a
// misspelled value cannot select a public address.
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

// Request holds the settings of a Service, Ingress or Gateway that select a class. The first field
// that is set applies. The zero value requests the default class.
type Request struct {
	// InternalAnnotation is the key of an annotation that requests the Tenant's internal class.
	InternalAnnotation string
	// Named is the name of a class.
	Named string
	// Expose is the value of AnnotationExpose.
	Expose string

	// Pinned selects no class, but exempts the object from the replacement of a usable one. It is true
	// if the object requests an address or AddressPool, or may be a member of a MultiClusterService.
	Pinned bool
}

// RequestOf returns the request in the annotations of an object.
func RequestOf(annotations map[string]string) Request {
	return Request{
		InternalAnnotation: internalAnnotation(annotations),
		Named:              strings.TrimSpace(annotations[v1alpha1.AnnotationClass]),
		Expose:             strings.TrimSpace(annotations[AnnotationExpose]),
		Pinned:             annotations[v1alpha1.AnnotationMultiCluster] != "",
	}
}

// IsScopeAnnotation reports whether an annotation chooses between a public and an internal address.
func IsScopeAnnotation(key string) bool {
	_, found := publicValues[key]
	return found
}

// internalAnnotation returns the first key, in alphabetical order, that requests an internal address.
func internalAnnotation(annotations map[string]string) (first string) {
	for key, value := range annotations {
		if !IsScopeAnnotation(key) {
			continue
		}
		value = strings.ToLower(strings.TrimSpace(value))
		if value == "" || value == "false" || value == publicValues[key] {
			continue
		}
		if first == "" || key < first {
			first = key
		}
	}
	return first
}

// selector names the setting that applies to a request. The values appear in Choice.Record.
type selector string

const (
	byDefault  selector = "default"
	byName     selector = "name"
	byInternal selector = "internalClass"
	byIntern   selector = "exposure.intern"
	byExtern   selector = "exposure.extern"
)

// selector returns which setting of a Service, Ingress or Gateway decides its LoadBalancerClass; it is not a
// label selector. The agent records the result with the class, to tell later whether the request has changed.
func (r Request) selector() selector {
	switch {
	case r.InternalAnnotation != "":
		return byInternal
	case r.Named != "":
		return byName
	case r.Expose == "":
		return byDefault
	case r.Expose == "extern":
		return byExtern
	}
	return byIntern // A misspelled value must not select a public address.
}

// InternalBy returns the annotation with which r demands an internal address, or "" if it does not.
func (r Request) InternalBy() string {
	if r.selector() == byIntern {
		return AnnotationExpose
	}
	return r.InternalAnnotation
}

// NeedsTenant reports whether a field of the Tenant names the requested class.
func (r Request) NeedsTenant() bool { return r.selector() != byDefault && r.selector() != byName }
