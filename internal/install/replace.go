package install

// This file has the steps of "fairlead replace" that it shares with Join and Leave.

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/credential"
	"fairlead.dev/fairlead/internal/kube/minversion"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Installer says what has installed an agent.
type Installer struct {
	// External is true if something other than Join installed the agent, such as Helm or a GitOps tool.
	External bool
	// HelmRelease and HelmNamespace are empty unless Helm installed it.
	HelmRelease, HelmNamespace string
}

func installerOf(o client.Object) Installer {
	isFromJoin := func(entry metav1.ManagedFieldsEntry) bool { return entry.Manager == fieldManager }
	release := o.GetAnnotations()[AnnotationHelmRelease]
	return Installer{
		External:      release != "" || !slices.ContainsFunc(o.GetManagedFields(), isFromJoin),
		HelmRelease:   release,
		HelmNamespace: o.GetAnnotations()[AnnotationHelmNamespace],
	}
}

// ReadInstaller returns what has installed the cluster's agent, even after its Deployment was deleted. The result is
// empty if the agent's ServiceAccount is gone too.
func (c *Cluster) ReadInstaller(ctx context.Context) (Installer, error) {
	for _, o := range []client.Object{&appsv1.Deployment{}, &corev1.ServiceAccount{}} {
		err := c.Get(ctx, client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: agentName}, o)
		if err == nil {
			return installerOf(o), nil
		}
		if !apierrors.IsNotFound(err) {
			return Installer{}, err
		}
	}
	return Installer{}, nil
}

// InstalledAgent describes the agent in a cluster.
type InstalledAgent struct {
	Installer
	// The remaining fields are as in JoinOptions.
	Ingress, DefaultController bool
	SecretNamespaces           []string
}

// ReadAgent describes the cluster's agent. It returns nil if there is none.
func (c *Cluster) ReadAgent(ctx context.Context) (*InstalledAgent, error) {
	d := &appsv1.Deployment{}
	if err := c.Get(ctx, client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: agentName}, d); err != nil {
		return nil, client.IgnoreNotFound(err)
	}
	if len(d.Spec.Template.Spec.Containers) == 0 {
		return nil, fmt.Errorf("the agent's Deployment in the cluster at %s has no containers", c.Config.Host)
	}

	return &InstalledAgent{
		Installer:         installerOf(d),
		Ingress:           hasFlag(d, ingressFlag),
		DefaultController: IsDefaultController(d),
		SecretNamespaces:  secretNamespacesOf(d.Spec.Template.Spec.Containers[0].Args),
	}, nil
}

// ReadTenant returns the named Tenant, or an error if it does not exist.
func (h *Hub) ReadTenant(ctx context.Context, name string) (*v1alpha1.Tenant, error) {
	t, err := h.tenant(ctx, name)
	if err == nil && t == nil {
		return nil, fmt.Errorf("there is no Tenant %s; list them with kubectl get tenants", name)
	}
	return t, err
}

// CheckJoin returns why Join would fail for a cluster once the Tenant is bound to it. It changes nothing.
func (h *Hub) CheckJoin(ctx context.Context, cluster *Cluster, o JoinOptions) error {
	hub, err := h.withAgentConnection(ctx, cluster)
	if err != nil {
		return err
	}
	if err := errors.Join(o.validate(), o.chooseSecretNamespaces(nil)); err != nil {
		return err
	}
	if err := errors.Join(hub.checkServer(ctx), cluster.checkVersion(ctx, minversion.Tenant)); err != nil {
		return err
	}
	if o.Image == "" {
		if _, err := h.managerImage(ctx); err != nil {
			return err
		}
	}
	if o.Ingress {
		return cluster.CheckAgentFields(ctx)
	}
	return nil
}

// WithConnectionOf returns a Hub whose joins use the hub's address and HTTP proxy that the agent in a cluster uses,
// unless h sets them.
func (h *Hub) WithConnectionOf(ctx context.Context, cluster *Cluster) (*Hub, error) {
	return h.withAgentConnection(ctx, cluster)
}

// CheckNotJoinedElsewhere fails if a cluster has joined as another Tenant than the named one.
func (h *Hub) CheckNotJoinedElsewhere(ctx context.Context, tenant string, cluster *Cluster) error {
	if err := h.checkBinding(ctx, tenant, cluster); !errors.Is(err, errBoundElsewhere) {
		return err
	}
	return nil
}

// ProposeCIDRs returns the target ranges that a cluster would get if it joined as the named Tenant, and says which
// of its ranges it would not get, and why.
func (h *Hub) ProposeCIDRs(
	ctx context.Context, tenant string, cluster *Cluster, targets v1alpha1.TargetType,
) (granted []string, withheld string, err error) {
	rules, err := h.readRangeRules(ctx, JoinOptions{TenantOptions: TenantOptions{Name: tenant}})
	if err != nil {
		return nil, "", err
	}
	proposed, err := cluster.proposeCIDRs(ctx, targets, rules)
	if err != nil {
		return nil, "", err
	}
	return sets.List(proposed.granted), proposed.describeWithheld(), nil
}

// AgentAccountUID returns the UID of the ServiceAccount of a Tenant's agent, or "" if it does not exist. RevokeTenant
// changes it.
func (h *Hub) AgentAccountUID(ctx context.Context, t *v1alpha1.Tenant) (string, error) {
	account := &corev1.ServiceAccount{}
	err := h.Get(ctx, client.ObjectKey{Namespace: t.NamespaceName(), Name: v1alpha1.AgentServiceAccount}, account)
	return string(account.UID), client.IgnoreNotFound(err)
}

// RetireAgent removes the agent of a cluster that no Tenant is bound to, with its finalizers and status. Of an
// external agent, it deletes only the Deployment.
func (h *Hub) RetireAgent(ctx context.Context, cluster *Cluster, external bool) error {
	if external {
		return h.StopAgent(ctx, cluster)
	}
	return h.removeAgent(ctx, cluster)
}

// Wait polls check until it returns nil or ctx ends. The user sees check's error as progress whenever it changes.
func (h *Hub) Wait(ctx context.Context, what string, check func() error) error {
	return h.wait(ctx, what, check)
}

// CheckAgentBelongsTo fails if a cluster has an agent whose credentials are for another hub or Tenant than t.
func (h *Hub) CheckAgentBelongsTo(ctx context.Context, t *v1alpha1.Tenant, cluster *Cluster) error {
	agent, err := cluster.ReadAgent(ctx)
	if err != nil || agent == nil {
		return err
	}
	secret := &corev1.Secret{}
	err = cluster.Get(ctx, client.ObjectKey{Namespace: v1alpha1.SystemNamespace, Name: kubeconfigSecret}, secret)
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("reading the agent's kubeconfig: %w", err)
	}
	own, err := h.kubeconfig(credential.Token{Namespace: t.NamespaceName()})
	if err != nil {
		return err
	}

	if tenantIdentity(secret.Data["kubeconfig"]) != tenantIdentity(own) {
		return fmt.Errorf("the agent in the cluster at %s has no credentials for Tenant %s of this hub; check --from-context",
			cluster.Config.Host, t.Name)
	}
	return nil
}

// tenantIdentity returns the namespace and the CA certificate in an agent's kubeconfig, or "" if that is damaged.
func tenantIdentity(kubeconfig []byte) string {
	config, err := clientcmd.Load(kubeconfig)
	if err != nil {
		return ""
	}
	current := config.Contexts[config.CurrentContext]
	if current == nil || config.Clusters[current.Cluster] == nil {
		return ""
	}
	return current.Namespace + "\n" + string(config.Clusters[current.Cluster].CertificateAuthorityData)
}

// RestartAgent deletes the agent's Pods, so that new ones read the token of a new join at once. The kubelet would take
// up to two minutes to update the file in a running Pod.
func (c *Cluster) RestartAgent(ctx context.Context) error {
	d, err := c.agent(ctx)
	if err != nil || d == nil {
		return err
	}
	err = c.DeleteAllOf(ctx, &corev1.Pod{}, client.InNamespace(d.Namespace), client.MatchingLabels(d.Spec.Selector.MatchLabels))
	if err != nil {
		return fmt.Errorf("restarting the agent: %w", err)
	}
	return nil
}
