package install

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/model/source/serviceclaim"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// ownClassOnlyFlag makes the agent ignore Services without a class.
const ownClassOnlyFlag = "--default-controller=false"

// IsDefaultController reports whether an agent serves Services without a class.
func IsDefaultController(agent *appsv1.Deployment) bool {
	return !hasFlag(agent, ownClassOnlyFlag)
}

// chooseDefaultController decides whether the agent serves Services without a class. An installed agent
// keeps its setting. The template fairlead.defaultController makes the same decision for the charts.
func (h *Hub) chooseDefaultController(ctx context.Context, cluster *Cluster, installed *appsv1.Deployment) (bool, error) {
	if installed != nil {
		return IsDefaultController(installed), nil
	}

	other, err := FindOtherLoadBalancer(ctx, cluster)
	if err != nil {
		return false, fmt.Errorf("looking for another load balancer: %w", err)
	}
	if other.Evidence == "" || other.AgentWasDefault {
		return true, nil
	}
	h.progress("The cluster has another load balancer: %s", other.Evidence)
	return false, nil
}

// hasStatusFromAgent reports whether an agent manages the addresses in the status of s.
func hasStatusFromAgent(s corev1.Service) bool {
	return serviceclaim.HasOwnerAnnotation(&s) && !slices.Contains(s.Finalizers, serviceclaim.OwnFinalizer)
}

// OtherLoadBalancer describes who serves a cluster's Services without a class.
type OtherLoadBalancer struct {
	// Evidence is a sign of another controller, or "".
	Evidence string
	// Remedy says how to disable that controller, if it also disturbs Services that have a class.
	Remedy string
	// AgentWasDefault is true if an agent has served such Services. A new agent must continue, or it
	// would release their addresses.
	AgentWasDefault bool
}

// FindOtherLoadBalancer looks for another controller that serves Services without a class, such as MetalLB or
// the ServiceLB of k3s. A new agent then leaves those Services alone, so that two controllers do not compete
// for them.
func FindOtherLoadBalancer(ctx context.Context, c client.Client) (OtherLoadBalancer, error) {
	var other OtherLoadBalancer
	err := eachItem(ctx, c, &corev1.ServiceList{}, func(s *corev1.Service) error {
		if s.Spec.LoadBalancerClass != nil || len(s.Status.LoadBalancer.Ingress) == 0 {
			return nil
		}
		if hasStatusFromAgent(*s) {
			other.AgentWasDefault = true
		} else if other.Evidence == "" {
			other.Evidence = fmt.Sprintf("Service %s already has an address", client.ObjectKeyFromObject(s))
		}
		return nil
	})
	if err != nil {
		return OtherLoadBalancer{}, fmt.Errorf("listing the cluster's Services: %w", err)
	}

	err = eachItem(ctx, c, &corev1.NodeList{}, func(node *corev1.Node) error {
		if remedy := serviceLBRemedy(node); remedy != "" && other.Remedy == "" {
			other.Evidence = "ServiceLB is enabled on Node " + node.Name
			other.Remedy = remedy
		}
		return nil
	})
	if err != nil {
		return OtherLoadBalancer{}, fmt.Errorf("listing the cluster's Nodes: %w", err)
	}
	if other.Evidence != "" {
		return other, nil
	}

	_, err = c.RESTMapper().RESTMapping(schema.GroupKind{Group: "metallb.io", Kind: "IPAddressPool"}, "v1beta1")
	if meta.IsNoMatchError(err) {
		return other, nil
	}
	other.Evidence = "MetalLB's CRDs are installed"
	return other, err
}

// k3s and RKE2 publish their flags, including those from files, as a JSON array with separate names and
// values, and their environment as a JSON object. The template fairlead.serviceLBRemedy has the same patterns.
var (
	k3sDisablesServiceLB = regexp.MustCompile(`"--disable","[^"]*servicelb`)
	rke2EnablesServiceLB = regexp.MustCompile(`"--enable-servicelb"(\]|,"[-tT1])|"RKE2_ENABLE_SERVICELB":"[tT1]`)
)

// serviceLBRemedy says how to disable the ServiceLB that a Node runs, or returns "". ServiceLB has no
// workload until it serves a Service.
func serviceLBRemedy(node *corev1.Node) string {
	k3s := node.Annotations["k3s.io/node-args"]
	rke2 := node.Annotations["rke2.io/node-args"] + node.Annotations["rke2.io/node-env"]
	switch {
	case strings.Contains(k3s, `"server"`) && !k3sDisablesServiceLB.MatchString(k3s):
		return "Restart all k3s servers with --disable=servicelb."
	case strings.Contains(rke2, `"server"`) && rke2EnablesServiceLB.MatchString(rke2):
		return "Restart all RKE2 servers without enable-servicelb."
	}
	return ""
}
