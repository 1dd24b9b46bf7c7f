package check

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"path"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/kube/minversion"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	appsv1 "k8s.io/api/apps/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"
)

const useAdministrator = "Use a cluster administrator's kubeconfig."

func okResult(message string) Result { return Result{State: output.OK, Message: message} }

func warningResult(message, fix string) Result {
	return Result{State: output.Warning, Message: message, Fix: fix}
}

func brokenResult(message, fix string) Result {
	return Result{State: output.Broken, Message: message, Fix: fix}
}

func (p *preflight) versionFor(role minversion.Role) func(context.Context) (Result, error) {
	return func(context.Context) (Result, error) {
		if err := role.CheckVersion(p.version); err != nil {
			return brokenResult(err.Error(), "Upgrade Kubernetes."), nil
		}
		return okResult(fmt.Sprintf("%s is supported for a %s", p.version, role)), nil
	}
}

// permissions checks that the user may install Fairlead, by asking the API server about some of the kinds that every
// installation creates. The access reviews change nothing in the cluster.
func (p *preflight) permissions(ctx context.Context) (Result, error) {
	var missing []string
	for _, a := range []authorizationv1.ResourceAttributes{
		{Resource: "namespaces"},
		{Group: "rbac.authorization.k8s.io", Resource: "clusterroles"},
		{Group: "rbac.authorization.k8s.io", Resource: "clusterrolebindings"},
		{Group: "admissionregistration.k8s.io", Resource: "validatingadmissionpolicies"},
		{Group: "apps", Resource: "deployments", Namespace: v1alpha1.SystemNamespace},
	} {
		a.Verb = "create"
		review := &authorizationv1.SelfSubjectAccessReview{Spec: authorizationv1.SelfSubjectAccessReviewSpec{ResourceAttributes: &a}}
		if err := p.Create(ctx, review); err != nil {
			return Result{}, err
		}
		if !review.Status.Allowed {
			missing = append(missing, a.Resource)
		}
	}

	if len(missing) > 0 {
		return brokenResult("you cannot create "+strings.Join(missing, ", "), useAdministrator), nil
	}
	return okResult("you can create namespaces, roles, admission policies and Deployments"), nil
}

// listLinuxNodes also returns the number of all Nodes.
func (p *preflight) listLinuxNodes(ctx context.Context) ([]corev1.Node, int, error) {
	nodes := &corev1.NodeList{}
	if err := p.List(ctx, nodes); err != nil {
		return nil, 0, err
	}
	hasOtherOS := func(n corev1.Node) bool { return cmp.Or(n.Labels[corev1.LabelOSStable], "linux") != "linux" }
	return slices.DeleteFunc(nodes.Items, hasOtherOS), len(nodes.Items), nil
}

// nodes checks that the cluster has Linux Nodes for Fairlead's Pods, and reports their IP families, which load
// balancer addresses should match.
func (p *preflight) nodes(ctx context.Context) (Result, error) {
	linux, total, err := p.listLinuxNodes(ctx)
	if err != nil {
		return Result{}, err
	}
	if total > 0 && len(linux) == 0 {
		return brokenResult("no node runs Linux", "Add a Linux node for Fairlead's Pods."), nil
	}

	families := sets.New[string]()
	for i := range linux {
		for _, a := range linux[i].Status.Addresses {
			address, _ := netip.ParseAddr(a.Address) // A host name has no family.
			if address.Is4() {
				families.Insert("IPv4")
			} else if address.Is6() {
				families.Insert("IPv6")
			}
		}
	}
	if len(families) == 0 {
		return warningResult("no node has an IP address yet", "Wait for a node, or join with --target-cidr."), nil
	}
	names := strings.Join(sets.List(families), " and ")
	return okResult(fmt.Sprintf("%d of %d run Linux; use %s addresses for load balancers", len(linux), total, names)), nil
}

// kernels checks that the Nodes of a future hub have a Linux version that can run proxies. It fails only if none has.
func (p *preflight) kernels(ctx context.Context) (Result, error) {
	linux, _, err := p.listLinuxNodes(ctx)
	if err != nil {
		return Result{}, err
	}
	var old []string
	for i := range linux {
		if kernel := linux[i].Status.NodeInfo.KernelVersion; minversion.IsOlder(kernel, minversion.OldestLinux) {
			old = append(old, linux[i].Name+" has "+kernel)
		}
	}
	if len(old) == 0 {
		return okResult("none is older than Linux " + minversion.OldestLinux), nil
	}

	message := fmt.Sprintf("proxies need Linux %s or later, but %s", minversion.OldestLinux, diagnostic.List(old, output.MaxListedNames))
	if len(old) == len(linux) {
		return brokenResult(message, "Upgrade the nodes, or set proxy.enabled=false and run the proxies on other hosts."), nil
	}
	return warningResult(message, "Select the other nodes with the Helm value proxy.nodeSelector."), nil
}

// otherLoadBalancers looks for another load balancer controller in the cluster, and reports how it would affect a new
// agent.
func (p *preflight) otherLoadBalancers(ctx context.Context) (Result, error) {
	other, err := install.FindOtherLoadBalancer(ctx, p.Client)
	switch {
	case err != nil:
		return Result{}, err
	case other.Remedy != "":
		return warningResult(other.Evidence+", and can remove Fairlead's addresses even from Services with a class",
			other.Remedy+" If Fairlead is installed by then, set agent.defaultController=true, or join with --default-controller."), nil
	case other.Evidence != "" && !other.AgentWasDefault:
		return okResult(other.Evidence + ", so a new agent serves only Services with Fairlead's class; see docs/guides/trial.md"), nil
	}
	return okResult(cmp.Or(other.Evidence, "none found")), nil
}

// networkPlugin guesses the cluster's CNI plugin from the names of its DaemonSets. The result only points the user to
// the platform notes.
func (p *preflight) networkPlugin(ctx context.Context) (Result, error) {
	daemonSets := &appsv1.DaemonSetList{}
	if err := p.List(ctx, daemonSets); err != nil {
		return Result{}, err
	}
	found := sets.New[string]()
	for i := range daemonSets.Items {
		for _, plugin := range []string{"Calico", "Canal", "Cilium", "Flannel"} {
			if strings.Contains(daemonSets.Items[i].Name, strings.ToLower(plugin)) {
				found.Insert(plugin)
			}
		}
	}
	return okResult(cmp.Or(strings.Join(sets.List(found), " and "), "not recognized") + "; see docs/reference/platforms.md"), nil
}

// systemSetting returns an entry of a ConfigMap in kube-system, or "" if there is none.
func (p *preflight) systemSetting(ctx context.Context, name, key string) (string, error) {
	settings := &corev1.ConfigMap{}
	err := p.Get(ctx, client.ObjectKey{Namespace: metav1.NamespaceSystem, Name: name}, settings)
	return settings.Data[key], client.IgnoreNotFound(err)
}

// kubeProxy reports the mode of kube-proxy. It warns about IPVS mode without strictARP, which prevents direct
// forwarding.
func (p *preflight) kubeProxy(ctx context.Context) (Result, error) {
	replacement, err := p.systemSetting(ctx, "cilium-config", "kube-proxy-replacement")
	if err != nil {
		return Result{}, err
	}
	if replacesKubeProxy(replacement) {
		return okResult("replaced by Cilium"), nil
	}

	text, err := p.systemSetting(ctx, "kube-proxy", "config.conf")
	if err != nil {
		return Result{}, err
	}
	var config struct {
		Mode string
		IPVS struct{ StrictARP bool }
	}
	if err := yaml.Unmarshal([]byte(text), &config); err != nil || text == "" {
		return Result{State: output.Skipped, Message: "the mode is not in ConfigMap kube-system/kube-proxy"}, nil
	}
	if config.Mode == "ipvs" && !config.IPVS.StrictARP {
		return warningResult("ipvs mode without strictARP prevents direct forwarding, which preserves client addresses",
			"Set ipvs.strictARP to true in ConfigMap kube-system/kube-proxy, and restart kube-proxy."), nil
	}
	return okResult(cmp.Or(config.Mode, "iptables") + " mode"), nil
}

// ciliumSettings warns about the Cilium settings that affect proxies on the hub's Nodes if Cilium replaces
// kube-proxy: eBPF host routing in an old release, and a custom node port range.
func (p *preflight) ciliumSettings(ctx context.Context) (Result, error) {
	config, agent := &corev1.ConfigMap{}, &appsv1.DaemonSet{}
	for name, into := range map[string]client.Object{"cilium-config": config, "cilium": agent} {
		if err := p.Get(ctx, client.ObjectKey{Namespace: metav1.NamespaceSystem, Name: name}, into); client.IgnoreNotFound(err) != nil {
			return Result{}, err
		}
	}
	settings := config.Data
	if !replacesKubeProxy(settings["kube-proxy-replacement"]) {
		return okResult("does not replace kube-proxy"), nil
	}

	routesWithEBPF := settings["enable-bpf-masquerade"] == "true" && settings["enable-host-legacy-routing"] != "true"
	if release := imageTag(agent); routesWithEBPF && minversion.IsOlder(release, minversion.OldestCiliumForEBPFRouting) {
		return warningResult("with the eBPF host routing of "+release+", Pods on a proxy's node cannot reach load balancers",
			"Upgrade Cilium to "+minversion.OldestCiliumForEBPFRouting+" or later, or set its value bpf.hostLegacyRouting=true."), nil
	}
	if ports := strings.ReplaceAll(settings["node-port-range"], ",", "-"); ports != "" && ports != "30000-32767" {
		return warningResult("its node ports are "+ports+", and proxies must not connect from those",
			"Add --node-ports="+ports+" to the Helm value proxy.extraArgs."), nil
	}
	return okResult("the proxies adapt to its kube-proxy replacement"), nil
}

func replacesKubeProxy(setting string) bool { return setting == "true" || setting == "strict" }

// imageTag returns the tag of the first container's image, or "" if there is no container.
func imageTag(d *appsv1.DaemonSet) string {
	containers := d.Spec.Template.Spec.Containers
	if len(containers) == 0 {
		return ""
	}
	name, _, _ := strings.Cut(path.Base(containers[0].Image), "@")
	_, tag, _ := strings.Cut(name, ":")
	return tag
}

// networkPolicies warns about namespaces with a default-deny NetworkPolicy, which would block load balancer traffic
// or Fairlead's own Pods.
func (p *preflight) networkPolicies(ctx context.Context) (Result, error) {
	policies := &networkingv1.NetworkPolicyList{}
	if err := p.List(ctx, policies); err != nil {
		return Result{}, err
	}
	namespaces := sets.New[string]()
	for i := range policies.Items {
		if deniesByDefault(&policies.Items[i]) {
			namespaces.Insert(policies.Items[i].Namespace)
		}
	}

	summary := "none denies by default"
	if namespaces.Has(v1alpha1.SystemNamespace) && allowsFairlead(policies.Items) {
		namespaces.Delete(v1alpha1.SystemNamespace)
		summary = "only " + v1alpha1.SystemNamespace + " denies by default, and it has Fairlead's policies"
	}
	if len(namespaces) == 0 {
		return okResult(summary + "; the network plugin's own kinds of policies were not read"), nil
	}
	return warningResult("these namespaces deny traffic by default: "+diagnostic.List(sets.List(namespaces), output.MaxListedNames),
		"Allow the traffic of Fairlead's Pods, and to the Pods that you expose. See docs/guides/network-policies.md."), nil
}

// allowsFairlead reports whether the policies of examples/network-policy/fairlead.yaml exist. It compares only
// names, because administrators adapt the rules to their networks.
func allowsFairlead(policies []networkingv1.NetworkPolicy) bool {
	names := sets.New[string]()
	for i := range policies {
		if policies[i].Namespace == v1alpha1.SystemNamespace {
			names.Insert(policies[i].Name)
		}
	}
	return names.HasAll("fairlead-api", "fairlead-servers", "fairlead-agent-probes")
}

// deniesByDefault reports whether a policy isolates a whole namespace from load balancers, or Fairlead from the API servers.
func deniesByDefault(policy *networkingv1.NetworkPolicy) bool {
	spec := &policy.Spec
	if len(spec.PodSelector.MatchLabels) > 0 || len(spec.PodSelector.MatchExpressions) > 0 {
		return false
	}
	deniesIngress := slices.Contains(spec.PolicyTypes, networkingv1.PolicyTypeIngress) && len(spec.Ingress) == 0
	deniesEgress := slices.Contains(spec.PolicyTypes, networkingv1.PolicyTypeEgress) && len(spec.Egress) == 0
	return deniesIngress || (deniesEgress && policy.Namespace == v1alpha1.SystemNamespace)
}

// gatewayAPI warns if the agent does not fully support the installed Gateway API CRDs. They are optional, so their
// absence is fine.
func (p *preflight) gatewayAPI(ctx context.Context) (Result, error) {
	found, err := p.inspectGatewayAPI(ctx)
	if err != nil {
		return Result{}, err
	}
	if sentences := slices.Concat(found.Problems, found.Warnings); len(sentences) > 0 {
		message := strings.TrimSuffix(strings.Join(sentences, " "), ".")
		return warningResult(message, "This affects only Gateways. See docs/guides/gateway.md."), nil
	}
	return okResult(cmp.Or(found.Version, "not installed; only Gateways need it")), nil
}

func (p *preflight) hasKind(group, kind string) (bool, error) {
	_, err := p.RESTMapper().RESTMapping(schema.GroupKind{Group: group, Kind: kind})
	if meta.IsNoMatchError(err) {
		return false, nil
	}
	return err == nil, err
}

func (p *preflight) isOpenShift() (bool, error) {
	return p.hasKind("security.openshift.io", "SecurityContextConstraints")
}

func (p *preflight) openShift(context.Context) (Result, error) {
	found, err := p.isOpenShift()
	if !found {
		return okResult("not found"), err
	}
	return warningResult("Ingresses and Gateways need one more permission; Services need nothing",
		"Let the agent create endpointslices/restricted. See docs/guides/customize-pods.md."), nil
}

// podSecurity warns about admission controls that may refuse the proxies' Pods, which need access to the host:
// OpenShift, Pod Security Admission, Kyverno and Gatekeeper. Fairlead's other Pods meet the standard "restricted".
func (p *preflight) podSecurity(ctx context.Context) (Result, error) {
	const hosts, enforce = v1alpha1.ProxyPodNamespace, "pod-security.kubernetes.io/enforce"

	isOpenShift, err := p.isOpenShift()
	if err != nil {
		return Result{}, err
	}
	if isOpenShift {
		return warningResult("on OpenShift, the proxies need the security context constraint privileged",
			"Install with -f examples/openshift/values.yaml, and grant it as in docs/guides/customize-pods.md."), nil
	}

	namespace := &corev1.Namespace{}
	if err := p.Get(ctx, client.ObjectKey{Name: hosts}, namespace); client.IgnoreNotFound(err) != nil {
		return Result{}, err
	}
	if level := namespace.Labels[enforce]; level != "" && level != "privileged" {
		return warningResult(fmt.Sprintf("namespace %s enforces the standard %s, which refuses proxies", hosts, level),
			fmt.Sprintf("kubectl label namespace %s --overwrite %s=privileged", hosts, enforce)), nil
	}

	for _, engine := range []struct{ name, group, kind string }{
		{"Kyverno", "kyverno.io", "ClusterPolicy"},
		{"Gatekeeper", "templates.gatekeeper.sh", "ConstraintTemplate"},
	} {
		found, err := p.hasKind(engine.group, engine.kind)
		if err != nil {
			return Result{}, err
		}
		if found {
			return warningResult(engine.name+" is installed, and its policies may refuse proxies",
				"Allow the host's network, host paths and added capabilities in namespace "+hosts+"."), nil
		}
	}
	return okResult("the chart labels the proxies' namespace " + hosts + " as privileged"), nil
}
