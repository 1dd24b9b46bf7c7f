package install

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/config/agent"
	"fairlead.dev/fairlead/config/rbac"
	"fairlead.dev/fairlead/internal/kube/credential"
	"fairlead.dev/fairlead/internal/kube/minversion"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/sets"
	corev1apply "k8s.io/client-go/applyconfigurations/core/v1"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	agentName   = "fairlead-agent"
	managerName = "fairlead-manager"
	ingressFlag = "--ingress"
	// managementFlag is added by the administrator of a Cluster API management cluster. An upgrade must
	// keep it, because only the agent removes the hooks that block the deletion of Machines.
	managementFlag = "--management"
	// kubeconfigSecret holds the agent's join token.
	kubeconfigSecret = "fairlead-hub"
	// JoinTokenTTL is the default lifetime of a join token.
	JoinTokenTTL = time.Hour
)

// JoinOptions configures Join.
type JoinOptions struct {
	TenantOptions
	// Image defaults to the image of the hub's manager.
	Image string
	// Ingress makes the agent serve Ingresses. An agent that already does so continues.
	Ingress bool
	// SecretNamespaces limits the Secrets that the agent can read. If it is nil, an installed agent keeps its
	// setting. An empty list removes the limit.
	SecretNamespaces []string
	// DefaultController makes the agent serve Services without a class. If it is nil, an installed agent
	// keeps its setting, and a new one serves them unless the cluster has another load balancer.
	DefaultController *bool
	// Automatic is nil if an administrator runs the join.
	Automatic *AutomaticJoin

	// connectors is true if the cluster must run connectors.
	connectors bool
	// management is true if the installed agent has managementFlag.
	management bool
}

// AutomaticJoin limits a join that the manager runs without an administrator's review.
type AutomaticJoin struct {
	// Networks contains all target ranges that the cluster can get.
	Networks []netip.Prefix
}

// Joined describes a joined cluster.
type Joined struct {
	Tenant      string   `json:"tenant"`
	TargetCIDRs []string `json:"targetCIDRs"`
	// Withheld says which ranges of the cluster's Nodes the Tenant did not get, and why.
	Withheld string `json:"withheld,omitempty"`
	Image    string `json:"image"`
	// PreviousImage is empty if the cluster had no agent.
	PreviousImage string `json:"previousImage,omitempty"`
	// DefaultController is true if the agent serves Services without a class.
	DefaultController bool `json:"defaultController"`
	// Tunnel is true if the Tenant has spec.tunnel and the cluster has connectors.
	Tunnel bool `json:"tunnel,omitempty"`

	hasConnectors bool
}

// Join creates a Tenant for a cluster, and installs or upgrades its agent. It does not wait for the
// agent. A new Tenant without target CIDRs or a tunnel gets those subnets of the cluster's nodes that
// rangeRules allows.
func (h *Hub) Join(ctx context.Context, cluster *Cluster, o JoinOptions) (*Joined, error) {
	hub, err := h.withAgentConnection(ctx, cluster)
	if err != nil {
		return nil, err
	}
	return hub.join(ctx, cluster, o)
}

// join performs Join. It checks versions and name conflicts, and fills in unset options from the installed agent and
// the cluster. Only then does it write the Tenant, issue a token and install the agent.
func (h *Hub) join(ctx context.Context, cluster *Cluster, o JoinOptions) (*Joined, error) {
	if err := errors.Join(o.validate(), h.checkServer(ctx)); err != nil {
		return nil, err
	}
	existing, err := h.tenant(ctx, o.Name)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(h.checkVersion(ctx, minversion.Hub), cluster.checkVersion(ctx, minversion.Tenant)); err != nil {
		return nil, err
	}
	installed, err := cluster.agent(ctx)
	if err != nil {
		return nil, err
	}
	err = h.checkBinding(ctx, o.Name, cluster)
	if errors.Is(err, errBoundElsewhere) {
		return nil, fmt.Errorf("%w\n\n%s", err, rebindAdvice(o.Name))
	}
	if err != nil {
		return nil, err
	}

	if o.Image == "" {
		o.Image, err = h.managerImage(ctx)
		if err != nil {
			return nil, err
		}
	}
	hadConnectors := hasFlag(installed, tunnelFlag)
	if o.Tunnel == nil && existing == nil && o.Automatic == nil {
		o.Tunnel = &hadConnectors
	}
	o.allowHubNodes = existing == nil && h.isOwnCluster(cluster)
	withheld, err := h.chooseCIDRs(ctx, cluster, &o, existing)
	if err != nil {
		return nil, err
	}
	o.Ingress = o.Ingress || hasFlag(installed, ingressFlag)
	o.management = hasFlag(installed, managementFlag)
	if err := o.chooseSecretNamespaces(installed); err != nil {
		return nil, err
	}
	if o.Ingress {
		if err := cluster.CheckAgentFields(ctx); err != nil {
			return nil, err
		}
	}
	if o.DefaultController == nil {
		isDefault, err := h.chooseDefaultController(ctx, cluster, installed)
		if err != nil {
			return nil, err
		}
		o.DefaultController = &isDefault
	}

	t, err := h.ensureTenant(ctx, o.TenantOptions)
	if err != nil {
		return nil, err
	}

	// The hub's setting alone installs no connectors, and removes none that are in use.
	o.connectors = o.enablesTunnel() || (hadConnectors && hasTunnel(t))
	if t.Spec.Tunnel && !o.connectors {
		h.progress("Warning: the Tenant has spec.tunnel, but the cluster has no connectors; join again with --tunnel or --tunnel=false")
	}
	if hadConnectors && !o.connectors {
		h.progress("Removing the connectors")
		if err := h.removeConnectors(ctx, cluster); err != nil {
			return nil, err
		}
	}

	token, err := h.issue(ctx, t.NamespaceName(), v1alpha1.AgentServiceAccount, JoinTokenTTL)
	if err != nil {
		return nil, err
	}
	h.progress("Installing the agent")
	if err := h.installAgent(ctx, cluster, o, token); err != nil {
		return nil, fmt.Errorf("installing the agent: %w", err)
	}
	h.progress("Installed the agent with the image %s", o.Image)

	joined := &Joined{Tenant: t.Name, TargetCIDRs: t.Spec.TargetCIDRs, Image: o.Image, DefaultController: *o.DefaultController}
	joined.Tunnel = t.Spec.Tunnel && o.connectors
	joined.Withheld = withheld
	joined.hasConnectors = o.connectors
	if installed != nil {
		joined.PreviousImage = installed.Spec.Template.Spec.Containers[0].Image
	}
	return joined, nil
}

// hasFlag reports whether the agent runs with a boolean flag. agent is nil if none is installed.
func hasFlag(agent *appsv1.Deployment, flag string) bool {
	return agent != nil && slices.Contains(agent.Spec.Template.Spec.Containers[0].Args, flag)
}

// isOwnCluster reports whether the joining cluster is the hub itself, whose Tenant may then use the hub's Nodes as
// targets. It also compares the API server's address, because any cluster can claim the hub's UID. Automatic joins
// leave h.UID empty.
func (h *Hub) isOwnCluster(cluster *Cluster) bool {
	if h.UID == "" || cluster.UID != h.UID {
		return false
	}
	if cluster.Config.Host != h.Config.Host {
		h.progress("Warning: the cluster at %s reports the hub's UID; if it is the hub, set the Tenant's spec.allowHubNodes",
			cluster.Config.Host)
		return false
	}
	return true
}

// chooseCIDRs derives o.TargetCIDRs, the networks to which the Tenant may send traffic, from the cluster's Nodes if
// the Tenant would otherwise have neither these nor a tunnel. It returns a description of the ranges that it
// refused, or "".
func (h *Hub) chooseCIDRs(ctx context.Context, cluster *Cluster, o *JoinOptions, existing *v1alpha1.Tenant) (string, error) {
	if !o.needsCIDRs(existing) {
		return "", nil
	}
	if existing != nil {
		o.TargetType = cmp.Or(o.TargetType, existing.Spec.TargetType)
	}

	rules, err := h.readRangeRules(ctx, *o)
	if err != nil {
		return "", err
	}
	proposed, err := cluster.proposeCIDRs(ctx, o.TargetType, rules)
	if err != nil {
		return "", err
	}

	o.TargetCIDRs = sets.List(proposed.granted)
	withheld := proposed.describeWithheld()
	if withheld != "" {
		h.progress("Warning: the Tenant does not get all ranges of the cluster's Nodes: %s. To grant one, set --target-cidr", withheld)
	}
	return withheld, nil
}

func (h *Hub) managerImage(ctx context.Context) (string, error) {
	manager := &appsv1.Deployment{}
	if err := h.Get(ctx, client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: managerName}, manager); err != nil {
		return "", fmt.Errorf("reading the manager's image: %w; set --image", err)
	}
	return manager.Spec.Template.Spec.Containers[0].Image, nil
}

var errBoundElsewhere = errors.New("in use by another cluster")

func rebindAdvice(tenant string) string {
	return fmt.Sprintf("If this cluster replaces that one, run: kubectl fairlead replace %s --from-context OLD --to-context NEW", tenant)
}

// checkBinding guards against a wrong name or kubeconfig context. It fails if the named Tenant is bound to another
// cluster, or if this cluster has already joined under another name.
func (h *Hub) checkBinding(ctx context.Context, name string, cluster *Cluster) error {
	tenants := &v1alpha1.TenantList{}
	if err := h.List(ctx, tenants); err != nil {
		return fmt.Errorf("listing Tenants: %w", err)
	}

	var conflict error
	for _, t := range tenants.Items {
		switch uid := t.BoundClusterUID(); {
		case t.Name == name && uid != "" && uid != cluster.UID:
			conflict = fmt.Errorf("the name %s is %w; check --tenant-context, or choose another name", name, errBoundElsewhere)
		case t.Name != name && uid == cluster.UID:
			return fmt.Errorf("the cluster at %s has already joined as %s; check --tenant-context, or use that name",
				cluster.Config.Host, t.Name)
		}
	}
	return conflict
}

// agent returns the agent's Deployment, or nil. It fails if Helm manages the agent.
func (c *Cluster) agent(ctx context.Context) (*appsv1.Deployment, error) {
	d := &appsv1.Deployment{}
	if err := c.Get(ctx, client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: agentName}, d); err != nil {
		return nil, client.IgnoreNotFound(err)
	}
	if release := d.Annotations[AnnotationHelmRelease]; release != "" {
		return nil, fmt.Errorf("the agent in the cluster at %s belongs to the Helm release %s; "+
			"check --tenant-context, or use helm to upgrade or remove it", c.Config.Host, release)
	}
	if len(d.Spec.Template.Spec.Containers) == 0 {
		return nil, fmt.Errorf("the agent's Deployment in the cluster at %s has no containers", c.Config.Host)
	}
	return d, nil
}

// installAgent applies the agent's permissions, its Service, its join token and its Deployment.
func (h *Hub) installAgent(ctx context.Context, cluster *Cluster, o JoinOptions, token *JoinToken) error {
	deployment, err := h.agentDeployment(ctx, cluster, o)
	if err != nil {
		return err
	}

	if err := rbac.InstallTenant(ctx, cluster.Config); err != nil {
		return err
	}
	if o.Ingress {
		if err := h.installIngress(ctx, cluster, o.SecretNamespaces); err != nil {
			return err
		}
	}
	if o.connectors {
		if err := cluster.installConnectors(ctx, o.Image); err != nil {
			return err
		}
	}

	service, err := agent.Service()
	if err != nil {
		return err
	}
	if err := cluster.Apply(ctx, client.ApplyConfigurationFromUnstructured(service), client.ForceOwnership); err != nil {
		return err
	}

	secret := corev1apply.Secret(kubeconfigSecret, v1alpha1.SystemNamespace).
		WithData(map[string][]byte{"kubeconfig": token.Kubeconfig})
	if err := cluster.Apply(ctx, secret, client.ForceOwnership); err != nil {
		return err
	}
	return cluster.Apply(ctx, client.ApplyConfigurationFromUnstructured(deployment), client.ForceOwnership)
}

// agentDeployment returns the agent's Deployment with the image and flags for this join. A checksum of the hub's
// connection settings restarts the Pods when those change.
func (h *Hub) agentDeployment(ctx context.Context, cluster *Cluster, o JoinOptions) (*unstructured.Unstructured, error) {
	d, err := agent.Deployment()
	if err != nil {
		return nil, err
	}
	if err := cluster.allowSharedNode(ctx, &d.Spec.Template.Spec); err != nil {
		return nil, err
	}

	container := &d.Spec.Template.Spec.Containers[0]
	container.Image = o.Image
	container.Args = append(container.Args, "--tenant="+o.Name)
	if o.Ingress {
		container.Args = append(container.Args, ingressFlag)
	}
	if len(o.SecretNamespaces) > 0 {
		container.Args = append(container.Args, secretNamespacesFlag+"="+strings.Join(o.SecretNamespaces, ","))
	}
	if o.connectors {
		container.Args = append(container.Args, tunnelFlag)
	}
	if o.management {
		container.Args = append(container.Args, managementFlag)
	}
	if !*o.DefaultController {
		container.Args = append(container.Args, ownClassOnlyFlag)
	}

	// The agent must restart for another address. For another CA or proxy, the rollout shows whether it works.
	hub, err := h.kubeconfig(credential.Token{})
	if err != nil {
		return nil, err
	}
	d.Spec.Template.Annotations = map[string]string{"fairlead.dev/hub-checksum": fmt.Sprintf("%.8x", sha256.Sum256(hub))}

	content, err := runtime.DefaultUnstructuredConverter.ToUnstructured(d)
	if err != nil {
		return nil, err
	}
	return &unstructured.Unstructured{Object: content}, nil
}

// WaitForAgent waits until a cluster's agent is rolled out and connected to the hub.
func (h *Hub) WaitForAgent(ctx context.Context, cluster *Cluster, tenant string) error {
	if err := h.wait(ctx, "the agent", func() error { return h.checkAgentRolledOut(ctx, cluster) }); err != nil {
		return err
	}
	t := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: tenant}}
	if err := h.waitForCondition(ctx, t, v1alpha1.ConditionAgentConnected, "the agent to connect"); err != nil {
		return err
	}
	return h.rememberServer(ctx, cluster)
}

// checkAgentRolledOut returns why the agent's Deployment is not rolled out, or nil. It only warns about a
// standby replica that waits for a Node.
func (h *Hub) checkAgentRolledOut(ctx context.Context, cluster *Cluster) error {
	d, err := cluster.agent(ctx)
	if err != nil {
		return err
	}
	if d == nil {
		return errors.New("its Deployment was deleted")
	}

	updated := d.Status.ObservedGeneration >= d.Generation && d.Status.UpdatedReplicas == d.Status.Replicas
	if updated && d.Status.AvailableReplicas >= *d.Spec.Replicas {
		return nil
	}

	pods := &corev1.PodList{}
	if err := cluster.List(ctx, pods, client.InNamespace(d.Namespace), client.MatchingLabels(d.Spec.Selector.MatchLabels)); err != nil {
		return err
	}
	if updated && d.Status.AvailableReplicas > 0 {
		for i := range pods.Items {
			if problem := schedulingProblem(&pods.Items[i]); problem != "" {
				h.progress("Warning: the agent has no standby replica until another node can run it: %s", problem)
				return nil
			}
		}
	}
	return errors.New(cluster.describePods(ctx, pods.Items))
}

// describePods returns the most specific reason why a Deployment's Pods are not ready.
func (c *Cluster) describePods(ctx context.Context, pods []corev1.Pod) string {
	// A standby replica that waits for a Node must not hide why the other one fails.
	unscheduled := ""
	for i := range pods {
		if problem := c.podProblem(ctx, &pods[i]); problem != "" {
			return problem
		}
		if problem := schedulingProblem(&pods[i]); problem != "" {
			unscheduled = "its Pod cannot be scheduled: " + problem
		}
	}
	return cmp.Or(unscheduled, "its Pods are starting")
}

// schedulingProblem returns why no Node accepts a Pod, or "".
func schedulingProblem(pod *corev1.Pod) string {
	for _, condition := range pod.Status.Conditions {
		if condition.Reason == corev1.PodReasonUnschedulable {
			return condition.Message
		}
	}
	return ""
}

// podProblem returns why a Pod's containers are not ready, or "" if they show no problem.
func (c *Cluster) podProblem(ctx context.Context, pod *corev1.Pod) string {
	for _, container := range pod.Status.ContainerStatuses {
		if waiting := container.State.Waiting; waiting != nil && waiting.Message != "" {
			return waiting.Reason + ": " + waiting.Message
		}
		if container.State.Running != nil && !container.Ready && pod.DeletionTimestamp == nil {
			if problem := c.lastError(ctx, pod); problem != "" {
				return problem
			}
		}
		// Between two back-offs, a crashing container is briefly running or terminated.
		if container.RestartCount > 0 && !container.Ready && pod.DeletionTimestamp == nil {
			return fmt.Sprintf("its container has restarted; for the cause, run: kubectl -n %s logs --previous %s", pod.Namespace, pod.Name)
		}
	}
	return ""
}

// lostElection is what client-go logs if another replica creates the leader election Lease first.
const lostElection = "Error initially creating lease lock"

// lastError returns the last error that a Pod has logged in the past 30 seconds, or "". Join shows it to explain why
// a running agent or connector is not ready, for example because it cannot reach the hub.
func (c *Cluster) lastError(ctx context.Context, p *corev1.Pod) (problem string) {
	core, err := corev1client.NewForConfig(c.Config)
	if err != nil {
		return ""
	}

	// The log is optional, and the API server may never reach the kubelet.
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	log, _ := core.Pods(p.Namespace).GetLogs(p.Name, &corev1.PodLogOptions{SinceSeconds: new(int64(30))}).DoRaw(ctx)
	for line := range strings.Lines(string(log)) {
		var entry struct{ Level, Msg, Err string }
		if err := json.Unmarshal([]byte(line), &entry); err != nil {
			continue
		}
		if entry.Level == "ERROR" && entry.Msg != lostElection {
			problem = entry.Err
		}
	}
	return problem
}
