package contour

import (
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/diag"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
)

// statusTimeout is how long Contour may take to write the status of a new HTTPProxy.
const statusTimeout = 30 * time.Second

// stateOf returns the addresses of an HTTPProxy, and why it is not served.
func stateOf(proxy *unstructured.Unstructured, now time.Time) (out Result) {
	var status struct {
		LoadBalancer corev1.LoadBalancerStatus `json:"loadBalancer"`
		Conditions   []struct {
			metav1.Condition `json:",inline"`
			Errors           []metav1.Condition `json:"errors"`
		} `json:"conditions"`
	}
	content, _ := proxy.Object["status"].(fields)
	if err := runtime.DefaultUnstructuredConverter.FromUnstructured(content, &status); err != nil {
		return Result{Failure: notWritten(err)}
	}
	for _, a := range status.LoadBalancer.Ingress[:min(len(status.LoadBalancer.Ingress), 8)] {
		if a.IP != "" {
			a.Hostname = ""
		}
		out.Addresses = append(out.Addresses, a.IP+a.Hostname)
	}
	out.Failure = waiting()
	for _, c := range status.Conditions {
		switch {
		case c.Type != "Valid" || c.ObservedGeneration != proxy.GetGeneration():
		case c.Status != metav1.ConditionTrue:
			if len(c.Errors) > 0 {
				c.Message = c.Errors[0].Message
			}
			out.Failure = diag.Problemf(clusterv1.ReasonInvalid, "Contour rejected HTTPProxy %s/%s (%s); if this persists, ask the hub administrator to check it", proxy.GetNamespace(), proxy.GetName(), c.Message)
			return out
		case len(out.Addresses) > 0:
			out.Failure = nil
		}
	}
	switch {
	case now.Sub(proxy.GetCreationTimestamp().Time) < statusTimeout:
	case len(status.Conditions) == 0:
		out.Failure = diag.Problemf(clusterv1.ReasonNotServed, "Contour has not processed HTTPProxy %s/%s; ask the hub administrator to check that Contour is running and uses the class's spec.contour.ingressClassName", proxy.GetNamespace(), proxy.GetName())
	case len(out.Addresses) == 0:
		out.Failure = diag.Problemf(clusterv1.ReasonNotServed, "Contour has no address; ask the hub administrator to check its Envoy Service, or to set its --ingress-status-address")
	}
	return out
}
