package foreignpolicy

import (
	"cmp"
	"strings"

	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

const (
	kongGroup = "configuration.konghq.com"
	// istioRootNamespace is the default namespace of the policies for a whole mesh.
	istioRootNamespace = "istio-system"
)

// Implicit selects the proxies of an implementation, instead of objects of Gateway API.
type Implicit struct {
	// product is a part of the name of the implementation's controller.
	product string
	// namespace is empty for all namespaces.
	namespace string
	podLabels object
}

// Reach says whether an implicit policy applies to a Gateway.
type Reach int

const (
	DoesNotApply Reach = iota
	// MayApply depends on what a Gateway does not show: the labels and sidecars of its Pods, or the mesh's root namespace.
	MayApply
	Applies
)

// Reach reports whether a policy that names no Gateway, such as an Istio policy that selects Pods,
// applies to g. The preview of a migration uses it to warn of protection that g would lose under
// Fairlead. controller is the controllerName of g's GatewayClass, or "" if that is unknown.
func (i *Implicit) Reach(g *gwv1.Gateway, controller string) Reach {
	if name := selectedGateway(i.podLabels); name != "" && name != g.Name {
		return DoesNotApply
	}

	ofProduct := controller == "" || strings.Contains(controller, i.product)
	selected := (i.namespace == "" || i.namespace == g.Namespace) && i.selectsPods(g)
	switch {
	case ofProduct && selected:
		return Applies
	case ofProduct || selected:
		return MayApply
	}
	return DoesNotApply
}

// selectsPods guesses whether the policy's Pod selector matches the proxy Pods that another implementation runs for
// g. It assumes that they have the labels of g, and any label that contains "gateway", such as istio=ingressgateway.
func (i *Implicit) selectsPods(g *gwv1.Gateway) bool {
	infrastructure := ptr.Deref(g.Spec.Infrastructure, gwv1.GatewayInfrastructure{})
	for key, value := range i.podLabels {
		want := as[string](value)
		inherited := g.Labels[key] == want || string(infrastructure.Labels[gwv1.LabelKey(key)]) == want
		if !inherited && !strings.Contains(key+"="+want, "gateway") {
			return false
		}
	}
	return true
}

func isIstio(group string) bool { return strings.HasSuffix(group, ".istio.io") }

func istioWorkloads(namespace string, spec object) *Implicit {
	if namespace == istioRootNamespace {
		namespace = ""
	}
	return &Implicit{product: "istio", namespace: namespace, podLabels: istioPodLabels(spec)}
}

func istioPodLabels(spec object) object {
	if selector := as[object](spec["workloadSelector"]); selector != nil {
		return as[object](selector["labels"])
	}
	return as[object](as[object](spec["selector"])["matchLabels"])
}

// selectedGateway returns the name of the Gateway whose Pods have the labels, or "".
func selectedGateway(podLabels object) string {
	return cmp.Or(as[string](podLabels[gwv1.GroupName+"/gateway-name"]), as[string](podLabels["istio.io/gateway-name"]))
}
