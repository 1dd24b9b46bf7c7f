package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/credential"
	"fairlead.dev/fairlead/internal/kube/minversion"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"
	corev1apply "k8s.io/client-go/applyconfigurations/core/v1"
	rbacv1apply "k8s.io/client-go/applyconfigurations/rbac/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// JoinToken lets an agent or a proxy connect to the hub for the first time.
type JoinToken struct {
	// Kubeconfig is encoded in base64 to form the text of the token.
	Kubeconfig []byte    `json:"token"`
	Expires    time.Time `json:"expires"`
}

// TenantOptions describes a Tenant. Empty fields keep the values of an existing Tenant.
type TenantOptions struct {
	Name        string
	TargetCIDRs []string
	TargetType  v1alpha1.TargetType
	// Tunnel sets the field of the Tenant, unless it is nil.
	Tunnel *bool
	// Annotations are set only on a new Tenant.
	Annotations map[string]string
	// allowHubNodes is set only on a new Tenant.
	allowHubNodes bool
}

func (o *TenantOptions) validate() error {
	if problems := validation.IsDNS1123Label(o.Name); len(problems) > 0 {
		return fmt.Errorf("invalid tenant name %q; use at most 63 lower-case letters, digits and hyphens", o.Name)
	}
	for _, text := range o.TargetCIDRs {
		if p, err := netip.ParsePrefix(text); err != nil || p != p.Masked() {
			return fmt.Errorf("invalid target CIDR %q; use a network address and a prefix length, such as 10.0.0.0/24", text)
		}
	}
	if !slices.Contains([]v1alpha1.TargetType{"", v1alpha1.TargetTypeNodePort, v1alpha1.TargetTypePod}, o.TargetType) {
		return fmt.Errorf("invalid target type %q; use NodePort or Pod", o.TargetType)
	}
	return nil
}

// changes reports whether o differs from the settings of an existing Tenant.
func (o *TenantOptions) changes(t *v1alpha1.Tenant) bool {
	otherCIDRs := len(o.TargetCIDRs) > 0 && !slices.Equal(o.TargetCIDRs, t.Spec.TargetCIDRs)
	otherType := o.TargetType != "" && o.TargetType != cmp.Or(t.Spec.TargetType, v1alpha1.TargetTypeNodePort)
	otherPath := o.Tunnel != nil && *o.Tunnel != t.Spec.Tunnel
	return otherCIDRs || otherType || otherPath
}

// tenant returns the named Tenant, or nil if it does not exist.
func (h *Hub) tenant(ctx context.Context, name string) (*v1alpha1.Tenant, error) {
	t := &v1alpha1.Tenant{}
	err := h.Get(ctx, client.ObjectKey{Name: name}, t)
	switch {
	case meta.IsNoMatchError(err):
		return nil, fmt.Errorf("the cluster at %s is not a Fairlead hub; select the hub with --context", h.Config.Host)
	case err != nil:
		return nil, client.IgnoreNotFound(err)
	}
	return t, nil
}

// ensureTenant creates or updates a Tenant, and waits until its agent has permissions.
func (h *Hub) ensureTenant(ctx context.Context, o TenantOptions) (*v1alpha1.Tenant, error) {
	t, err := h.tenant(ctx, o.Name)
	if err != nil {
		return nil, err
	}

	if t == nil {
		t, err = h.createTenant(ctx, o)
	} else {
		err = h.updateTenant(ctx, t, o)
	}
	if err != nil {
		return nil, err
	}
	return t, h.waitForCondition(ctx, t, v1alpha1.ConditionReady, "the manager to set up the Tenant")
}

// createTenant creates the Tenant for a joining cluster, and tells the user what it may reach. It refuses a name
// that an unrelated hub namespace already has, because the Tenant's namespace gets the same name.
func (h *Hub) createTenant(ctx context.Context, o TenantOptions) (*v1alpha1.Tenant, error) {
	if o.needsCIDRs(nil) {
		return nil, fmt.Errorf("there is no Tenant %s; to create it, set --target-cidr to the subnets of its nodes, or use --tunnel", o.Name)
	}
	namespace := &corev1.Namespace{}
	err := h.Get(ctx, client.ObjectKey{Name: o.Name}, namespace)
	if client.IgnoreNotFound(err) != nil && !apierrors.IsForbidden(err) {
		return nil, fmt.Errorf("reading namespace %s: %w", o.Name, err)
	}
	if err == nil && namespace.Labels[v1alpha1.LabelTenant] != o.Name {
		return nil, fmt.Errorf("the name %s is in use by a namespace in the hub; choose another name", o.Name)
	}

	t := &v1alpha1.Tenant{
		ObjectMeta: metav1.ObjectMeta{Name: o.Name, Annotations: o.Annotations},
		Spec: v1alpha1.TenantSpec{
			TargetCIDRs:   o.TargetCIDRs,
			TargetType:    o.TargetType,
			AllowHubNodes: o.allowHubNodes,
			Tunnel:        o.enablesTunnel(),
		},
	}
	if err := h.Create(ctx, t); err != nil {
		return nil, err
	}

	var grants []string
	if t.Spec.Tunnel {
		grants = append(grants, "a tunnel")
	}
	if len(o.TargetCIDRs) > 0 {
		grants = append(grants, "the target CIDRs "+strings.Join(o.TargetCIDRs, ", "))
	}
	if t.Spec.AllowHubNodes {
		grants = append(grants, "the hub's Nodes")
	}
	h.progress("Created Tenant %s with %s", o.Name, strings.Join(grants, " and "))
	return t, nil
}

// updateTenant writes the fields that o sets to t and to the hub.
func (h *Hub) updateTenant(ctx context.Context, t *v1alpha1.Tenant, o TenantOptions) error {
	if t.DeletionTimestamp != nil {
		return fmt.Errorf("the Tenant %s is being deleted; wait until it is gone, or choose another name", o.Name)
	}
	if len(o.TargetCIDRs) == 0 && o.TargetType == "" && o.Tunnel == nil {
		return nil
	}
	if o.needsCIDRs(t) {
		return fmt.Errorf("without a tunnel, Tenant %s needs target CIDRs; set --target-cidr to the subnets of its nodes", o.Name)
	}

	old := t.DeepCopy()
	if len(o.TargetCIDRs) > 0 {
		t.Spec.TargetCIDRs = o.TargetCIDRs
	}
	if o.TargetType != "" {
		t.Spec.TargetType = o.TargetType
	}
	if o.Tunnel != nil {
		t.Spec.Tunnel = *o.Tunnel
	}
	if err := h.Patch(ctx, t, client.MergeFrom(old)); err != nil {
		return err
	}
	if t.Spec.Tunnel != old.Spec.Tunnel {
		h.progress("Set spec.tunnel of Tenant %s to %t", o.Name, t.Spec.Tunnel)
	}
	if t.Spec.TargetType != old.Spec.TargetType {
		h.progress("Set spec.targetType of Tenant %s to %s", o.Name, t.Spec.TargetType)
	}
	if !slices.Equal(t.Spec.TargetCIDRs, old.Spec.TargetCIDRs) {
		h.progress("Set the target CIDRs of Tenant %s to %s; before, it had %s",
			o.Name, strings.Join(t.Spec.TargetCIDRs, ", "), cmp.Or(strings.Join(old.Spec.TargetCIDRs, ", "), "none"))
	}
	return nil
}

// waitForCondition polls t until its condition of type kind is true. Meanwhile, the user sees the condition's
// message.
func (h *Hub) waitForCondition(ctx context.Context, t *v1alpha1.Tenant, kind, what string) error {
	return h.wait(ctx, what, func() error {
		if err := h.Get(ctx, client.ObjectKeyFromObject(t), t); err != nil {
			return err
		}
		switch c := meta.FindStatusCondition(t.Status.Conditions, kind); {
		case c == nil:
			return errors.New("the Tenant has no status yet")
		case c.Status != metav1.ConditionTrue:
			return errors.New(c.Message)
		}
		return nil
	})
}

// checkServer catches an address that works only on the administrator's machine, or only through the hub's
// own proxies.
func (h *Hub) checkServer(ctx context.Context) error {
	if h.Server == "" && isLoopback(h.Config.Host) {
		return fmt.Errorf("other hosts cannot reach the hub at %s; set --server to an address that they can reach", h.Config.Host)
	}
	if _, err := h.kubeconfig(credential.Token{}); err != nil {
		return err
	}

	err := CheckOwnEndpoint(ctx, h, cmp.Or[Resolver](h.dns, net.DefaultResolver), cmp.Or(h.Server, h.Config.Host))
	if _, isOwn := errors.AsType[*OwnEndpointError](err); isOwn {
		return fmt.Errorf("%w. %s", err, OwnEndpointFix)
	}
	return err
}

func isLoopback(server string) bool {
	u, err := url.Parse(server)
	if err != nil {
		return false
	}
	address, _ := netip.ParseAddr(u.Hostname())
	return address.IsLoopback() || u.Hostname() == "localhost"
}

// waitForAccount waits for a ServiceAccount. The manager recreates that of a revoked agent.
func (h *Hub) waitForAccount(ctx context.Context, namespace, name string) error {
	return h.wait(ctx, "the ServiceAccount", func() error {
		return h.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, &corev1.ServiceAccount{})
	})
}

// issue returns a token that works until it expires. It is for Join, which stores it next to the
// agent's own token and never prints it.
func (h *Hub) issue(ctx context.Context, namespace, name string, ttl time.Duration) (*JoinToken, error) {
	if err := h.waitForAccount(ctx, namespace, name); err != nil {
		return nil, err
	}
	token, err := credential.Request(ctx, h.Config, namespace, name, ttl)
	if err != nil {
		return nil, err
	}
	return h.joinToken(token)
}

func (h *Hub) joinToken(token credential.Token) (*JoinToken, error) {
	kubeconfig, err := h.kubeconfig(token)
	return &JoinToken{Kubeconfig: kubeconfig, Expires: token.Expires}, err
}

// TenantToken creates or updates a Tenant, and returns a join token for its agent.
func (h *Hub) TenantToken(ctx context.Context, o TenantOptions, ttl time.Duration) (*JoinToken, error) {
	if err := errors.Join(o.validate(), h.checkServer(ctx)); err != nil {
		return nil, err
	}
	t, err := h.tenant(ctx, o.Name)
	if err != nil {
		return nil, err
	}
	if err := h.checkVersion(ctx, minversion.Hub); err != nil {
		return nil, err
	}
	if t != nil && t.BoundClusterUID() != "" {
		if o.changes(t) {
			return nil, fmt.Errorf("the name %s is in use by a cluster with other target settings; "+
				"choose another name, or omit --target-cidr, --target-type and --tunnel "+
				"to get a token for that cluster", o.Name)
		}
		h.progress("Tenant %s has already joined, so the token gives access to its objects and TLS keys from anywhere", o.Name)
	}

	t, err = h.ensureTenant(ctx, o)
	if err != nil {
		return nil, err
	}
	if t.NamespaceName() != t.Name {
		h.progress("The Tenant's namespace has another name, so run the agent with --tenant=%s", t.Name)
	}

	if err := h.waitForAccount(ctx, t.NamespaceName(), v1alpha1.AgentServiceAccount); err != nil {
		return nil, err
	}
	exchange := rbacv1.PolicyRule{
		APIGroups:     []string{""},
		Resources:     []string{"serviceaccounts/token"},
		ResourceNames: []string{v1alpha1.AgentServiceAccount},
		Verbs:         []string{"create"},
	}
	return h.issueSingleUse(ctx, credential.AgentJoinAccount(t.NamespaceName()), ttl, exchange)
}

// ProxyToken creates the identity of a proxy, and returns a join token for it. The hub lets the proxy
// register only in the given pool.
func (h *Hub) ProxyToken(ctx context.Context, name, pool string, ttl time.Duration) (*JoinToken, error) {
	if len(validation.IsDNS1123Subdomain(name)) > 0 || len(name) > 63 || name == v1alpha1.ManagerLease {
		return nil, fmt.Errorf("invalid proxy name %q; use the host's name, in lower case and with at most 63 characters", name)
	}
	if pool == "" || len(pool) > 63 {
		return nil, fmt.Errorf("invalid pool %q; set --pool to the name of the proxy's pool, with at most 63 characters", pool)
	}
	if err := h.checkServer(ctx); err != nil {
		return nil, err
	}

	proxy := &v1alpha1.Proxy{}
	if err := h.Get(ctx, client.ObjectKey{Name: name}, proxy); client.IgnoreNotFound(err) != nil {
		return nil, fmt.Errorf("reading Proxy %s: %w", name, err)
	}
	if proxy.Annotations[v1alpha1.AnnotationNode] != "" {
		return nil, fmt.Errorf("the name %s is in use by the proxy on a node of the hub; "+
			"choose another name, or delete that Proxy if it is gone", name)
	}
	if proxy.Spec.Pool != "" && proxy.Spec.Pool != pool {
		return nil, fmt.Errorf("the Proxy %s is in the pool %s; set --pool to that, or decommission and delete the Proxy first",
			name, proxy.Spec.Pool)
	}

	if err := h.ensureProxyIdentity(ctx, name, pool); err != nil {
		return nil, err
	}
	token, err := h.issueSingleUse(ctx, credential.ProxyJoinAccount(name), ttl)
	if err != nil {
		return nil, err
	}
	token.Kubeconfig, err = credential.WithProxyPool(token.Kubeconfig, pool)
	return token, err
}

// ensureProxyIdentity applies a proxy's ServiceAccount, and a Role that lets the proxy and its join
// account request only its tokens and join only its pool. The Role and its binding outlive the
// ServiceAccount, because the API server accepts a revoked token for some seconds, and a proxy without
// that Role can choose its pool.
func (h *Hub) ensureProxyIdentity(ctx context.Context, name, pool string) error {
	account := corev1apply.ServiceAccount(name, v1alpha1.ProxyNamespace)
	if err := h.Apply(ctx, account); err != nil {
		return fmt.Errorf("creating the proxy's ServiceAccount: %w", err)
	}

	renewal := rbacv1apply.PolicyRule().
		WithAPIGroups("").
		WithResources("serviceaccounts/token").
		WithResourceNames(name).
		WithVerbs("create")
	// The admission policy fairlead-proxy-fields checks this verb.
	joining := rbacv1apply.PolicyRule().
		WithAPIGroups(v1alpha1.GroupVersion.Group).
		WithResources("proxypools").
		WithResourceNames(pool).
		WithVerbs("join")
	role := rbacv1apply.Role(name, v1alpha1.ProxyNamespace).WithRules(renewal, joining)

	joinAccount := credential.ProxyJoinAccount(name)
	binding := rbacv1apply.RoleBinding(name, v1alpha1.ProxyNamespace).
		WithRoleRef(rbacv1apply.RoleRef().WithAPIGroup("rbac.authorization.k8s.io").WithKind("Role").WithName(name)).
		WithSubjects(
			rbacv1apply.Subject().WithKind("ServiceAccount").WithNamespace(v1alpha1.ProxyNamespace).WithName(name),
			rbacv1apply.Subject().WithKind("ServiceAccount").WithNamespace(joinAccount.Namespace).WithName(joinAccount.Name),
		)

	roleErr := h.Apply(ctx, role, client.ForceOwnership)
	bindingErr := h.Apply(ctx, binding, client.ForceOwnership)
	if err := errors.Join(roleErr, bindingErr); err != nil {
		return fmt.Errorf("allowing the proxy to renew its token: %w", err)
	}
	return nil
}

// RevokeTenant invalidates all tokens of a Tenant's agent, and closes its tunnel. The manager recreates the ServiceAccount.
func (h *Hub) RevokeTenant(ctx context.Context, name string) error {
	t, err := h.ReadTenant(ctx, name)
	if err != nil {
		return err
	}

	if err := h.removeJoinAccount(ctx, credential.AgentJoinAccount(t.NamespaceName())); err != nil {
		return err
	}

	account := &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Namespace: t.NamespaceName(), Name: v1alpha1.AgentServiceAccount}}
	err = h.Get(ctx, client.ObjectKeyFromObject(account), account)
	if apierrors.IsNotFound(err) {
		return h.revokeConnectors(ctx, t)
	}
	if err != nil {
		return err
	}
	accountErr := h.revokeAccount(ctx, account)
	return errors.Join(accountErr, h.revokeConnectors(ctx, t))
}

// RevokeProxy invalidates all tokens of a proxy that joined with a token.
func (h *Hub) RevokeProxy(ctx context.Context, name string) error {
	if err := h.removeJoinAccount(ctx, credential.ProxyJoinAccount(name)); err != nil {
		return err
	}

	// NotFound from the deletion could also mean that an earlier attempt has succeeded.
	account := &corev1.ServiceAccount{}
	err := h.Get(ctx, client.ObjectKey{Namespace: v1alpha1.ProxyNamespace, Name: name}, account)
	if apierrors.IsNotFound(err) {
		return fmt.Errorf("proxy %s has no tokens to revoke; list those that have with kubectl -n %s get serviceaccounts",
			name, v1alpha1.ProxyNamespace)
	}
	if err != nil {
		return err
	}
	return h.revokeAccount(ctx, account)
}
