package contour

import (
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
)

const (
	// statusTimeout is how long Contour may take to write the status of a new HTTPProxy.
	statusTimeout = 30 * time.Second
	// maxAddresses limits the addresses that are copied to a Route's status.
	maxAddresses = 8
)

// httpProxyStatus holds the fields of an HTTPProxy's status that Fairlead reads.
type httpProxyStatus struct {
	LoadBalancer corev1.LoadBalancerStatus `json:"loadBalancer"`
	Conditions   []httpProxyCondition      `json:"conditions"`
}

type httpProxyCondition struct {
	metav1.Condition `json:",inline"`
	Errors           []metav1.Condition `json:"errors"`
}

// statusOf returns the addresses of an HTTPProxy, and why it is not served.
func statusOf(proxy *unstructured.Unstructured, now time.Time) backend.RouteStatus {
	var status httpProxyStatus
	content, _ := proxy.Object["status"].(fields)
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(content, &status); err != nil {
		return backend.RouteStatus{Failure: notWritten(err)}
	}

	name := proxy.GetNamespace() + "/" + proxy.GetName()
	valid := status.validCondition(proxy.GetGeneration())
	overdue := now.Sub(proxy.GetCreationTimestamp().Time) >= statusTimeout

	out := backend.RouteStatus{Addresses: status.addresses()}
	switch {
	case valid != nil && valid.Status != metav1.ConditionTrue:
		out.Failure = diagnostic.Problemf(clusterv1.ReasonInvalid,
			"Contour rejected HTTPProxy %s (%s); if this persists, ask the hub administrator to check it", name, valid.detail())
	case overdue && len(status.Conditions) == 0:
		out.Failure = diagnostic.Problemf(clusterv1.ReasonNotServed,
			"Contour has not processed HTTPProxy %s; ask the hub administrator to check that Contour is running "+
				"and uses the class's spec.contour.ingressClassName", name)
	case overdue && len(out.Addresses) == 0:
		out.Failure = diagnostic.Problemf(clusterv1.ReasonNotServed,
			"Contour has no address; ask the hub administrator to check its Envoy Service, or to set its --ingress-status-address")
	case valid == nil || len(out.Addresses) == 0:
		out.Failure = waiting()
	}
	return out
}

// addresses returns the IP addresses or hostnames at which Contour says that it serves the HTTPProxy, for the
// Route's status.
func (s *httpProxyStatus) addresses() []string {
	var addresses []string
	for _, ingress := range s.LoadBalancer.Ingress {
		if ingress.IP != "" {
			addresses = append(addresses, ingress.IP)
		} else {
			addresses = append(addresses, ingress.Hostname)
		}
	}
	return addresses[:min(len(addresses), maxAddresses)]
}

// validCondition returns the Valid condition, or nil if Contour has not set it for this generation.
func (s *httpProxyStatus) validCondition(generation int64) *httpProxyCondition {
	for i, c := range s.Conditions {
		if c.Type == "Valid" && c.ObservedGeneration == generation {
			return &s.Conditions[i]
		}
	}
	return nil
}

// detail returns the most specific message of the condition.
func (c *httpProxyCondition) detail() string {
	if len(c.Errors) > 0 {
		return c.Errors[0].Message
	}
	return c.Message
}

func waiting() *diagnostic.Problem {
	return diagnostic.Problemf(clusterv1.ReasonWaitingForProxies, "waiting for Contour to accept the HTTPProxies")
}

func notWritten(err error) *diagnostic.Problem {
	return diagnostic.Problemf(clusterv1.ReasonNotServed,
		"the hub cannot configure Contour (%v); ask the hub administrator to install Contour, then %s", err, diagnostic.GrantPermissions("contour"))
}
