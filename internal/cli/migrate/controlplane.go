package migrate

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/install"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"
)

const controlPlaneKind = "Control plane"

// Hub holds what decides whether a hub can take over a control plane's address.
type Hub struct {
	Proxies []*v1alpha1.Proxy
	// ProxyPools holds the settings of the pools that have any.
	ProxyPools []*v1alpha1.ProxyPool
	// Addresses holds the allocated addresses.
	Addresses []*v1alpha1.Address
	// ControlPlanes holds the LoadBalancers with that role, as NAMESPACE/NAME.
	ControlPlanes sets.Set[string]
	// OwnEndpoints holds those of the checked addresses at which the hub's own API server is reached.
	OwnEndpoints sets.Set[netip.Addr]
}

// controlPlane is an endpoint of API servers, with the workload that holds its address.
type controlPlane struct {
	host, port string
	// holders names the workloads that run kube-vip or keepalived. It is empty if the input has none.
	holders []string
	// kubeVIP holds the environment variables of kube-vip. It is nil for any other holder.
	kubeVIP map[string]string
}

// workload is a Pod, a DaemonSet, or a static Pod in the configuration of a Cluster API control plane.
type workload struct {
	object string
	spec   *corev1.PodSpec
}

// readControlPlane reads the cluster's endpoint, and the Pods in kube-system. Static Pods appear there as mirror Pods.
func (o *Objects) readControlPlane(ctx context.Context, c client.Reader) error {
	var pods corev1.PodList
	if err := c.List(ctx, &pods, client.InNamespace(metav1.NamespaceSystem)); err != nil && !apierrors.IsForbidden(err) {
		return fmt.Errorf("listing the Pods in %s: %w", metav1.NamespaceSystem, err)
	}
	o.Pods = pods.Items

	for _, server := range install.NodeEndpoints(ctx, c) {
		if u, err := url.Parse(server); err == nil {
			o.Endpoint = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443"))
		}
	}
	return nil
}

// HasControlPlane reports whether the check will find a control plane endpoint, and so can use ReadHub.
func (o *Objects) HasControlPlane() bool { return len(findControlPlanes(o)) > 0 }

// ReadHub sets o.Hub. It leaves that nil if the user may not list the hub's proxies.
func (o *Objects) ReadHub(ctx context.Context, hub *inspect.Hub) error {
	read, err := hub.ReadProxies(ctx)
	if err != nil || read.IsForbidden("proxies") {
		return err
	}

	h := &Hub{Proxies: read.Proxies, ControlPlanes: sets.New[string](), OwnEndpoints: sets.New[netip.Addr]()}
	pools := func(l *v1alpha1.ProxyPoolList) []v1alpha1.ProxyPool { return l.Items }
	h.ProxyPools, err = inspect.List(ctx, hub, read, "proxypools", &v1alpha1.ProxyPoolList{}, pools)
	if err != nil {
		return err
	}
	addresses := func(l *v1alpha1.AddressList) []v1alpha1.Address { return l.Items }
	h.Addresses, err = inspect.List(ctx, hub, read, "addresses", &v1alpha1.AddressList{}, addresses)
	if err != nil {
		return err
	}
	items := func(l *clusterv1.LoadBalancerList) []clusterv1.LoadBalancer { return l.Items }
	loadBalancers, err := inspect.List(ctx, hub, read, "loadbalancers", &clusterv1.LoadBalancerList{}, items)
	if err != nil {
		return err
	}
	for _, l := range loadBalancers {
		if l.Spec.Role == clusterv1.RoleControlPlane {
			h.ControlPlanes.Insert(nameOf(l))
		}
	}

	for _, plane := range findControlPlanes(o) {
		address, err := netip.ParseAddr(plane.host)
		if err == nil && install.IsOwnEndpoint(ctx, hub.Client, net.DefaultResolver, hub.Server(), address) {
			h.OwnEndpoints.Insert(address)
		}
	}
	o.Hub = h
	return nil
}

// workloads returns everything in the input that could run kube-vip or keepalived.
func (o *Objects) workloads() (all []workload) {
	for i := range o.DaemonSets {
		all = append(all, workload{"DaemonSet " + nameOf(&o.DaemonSets[i]), &o.DaemonSets[i].Spec.Template.Spec})
	}
	for i := range o.Pods {
		all = append(all, workload{"Pod " + nameOf(&o.Pods[i]), &o.Pods[i].Spec})
	}
	for i := range o.Others {
		all = append(all, embeddedPods(&o.Others[i])...)
	}
	return all
}

// embeddedPods returns the static Pods among the files of a KubeadmControlPlane or its template.
func embeddedPods(u *unstructured.Unstructured) (pods []workload) {
	object := tree{u.Object}
	for _, file := range slices.Concat(object.list("spec.kubeadmConfigSpec.files"), object.list("spec.template.spec.kubeadmConfigSpec.files")) {
		pod := &corev1.Pod{}
		if err := yaml.Unmarshal([]byte(file.text("content")), pod); err == nil && pod.Kind == "Pod" {
			pods = append(pods, workload{u.GetKind() + " " + nameOf(u), &pod.Spec})
		}
	}
	return pods
}

// runs reports whether the name of a container's image contains that of a program.
func runs(container *corev1.Container, program string) bool {
	name, _, _ := strings.Cut(path.Base(container.Image), ":")
	return strings.Contains(name, program)
}

// findControlPlanes returns the addresses of kube-vip's control plane feature. Without any, it returns the
// cluster's endpoint, unless that is the address of one API server.
func findControlPlanes(o *Objects) (planes []controlPlane) {
	var keepalived []string
	for _, w := range o.workloads() {
		for i := range w.spec.Containers {
			container := &w.spec.Containers[i]
			if runs(container, "keepalived") {
				keepalived = append(keepalived, w.object)
			}
			if runs(container, "kube-vip") {
				planes = appendKubeVIP(planes, w.object, container)
			}
		}
	}

	host, port, err := net.SplitHostPort(o.Endpoint)
	isServer := func(p corev1.Pod) bool { return p.Labels["component"] == "kube-apiserver" && p.Status.HostIP == host }
	if len(planes) > 0 || err != nil || slices.ContainsFunc(o.Pods, isServer) {
		return planes
	}
	return []controlPlane{{host: host, port: port, holders: keepalived}}
}

// appendKubeVIP adds the control plane addresses of a kube-vip container that planes lacks.
func appendKubeVIP(planes []controlPlane, object string, container *corev1.Container) []controlPlane {
	env := map[string]string{}
	for _, variable := range container.Env {
		env[variable.Name] = variable.Value
	}
	// Settings in flags or in other objects are not read, so such a container may serve a control plane.
	_, isDecided := env["cp_enable"]
	mayBeEnabled := !isDecided && (len(container.EnvFrom) > 0 || slices.Contains(container.Args, "--controlplane"))
	if !isEnabled(env["cp_enable"]) && !mayBeEnabled {
		return planes
	}

	for host := range strings.SplitSeq(cmp.Or(env["address"], env["vip_address"]), ",") {
		host = strings.TrimSpace(host)
		i := slices.IndexFunc(planes, func(p controlPlane) bool { return p.host == host })
		if i < 0 {
			i = len(planes)
			planes = append(planes, controlPlane{host: host, port: cmp.Or(env["port"], "6443"), kubeVIP: env})
		}
		planes[i].holders = append(planes[i].holders, object)
	}
	return planes
}

func isEnabled(value string) bool {
	enabled, _ := strconv.ParseBool(value)
	return enabled
}

// checkControlPlanes predicts what changes if Fairlead takes over each control plane endpoint.
func checkControlPlanes(o *Objects) (results []Result) {
	for _, plane := range findControlPlanes(o) {
		r := Result{Name: net.JoinHostPort(cmp.Or(plane.host, "unknown"), plane.port), State: Ready}
		add := func(state State, format string, args ...any) {
			r.add(newFinding(state, controlPlaneKind+" "+r.Name, format, args...))
		}

		address, err := netip.ParseAddr(plane.host)
		user := o.Hub.userOf(address)
		if user != "" && !o.Hub.ControlPlanes.Has(user) {
			add(Blocked, "The hub has allocated this address to LoadBalancer %s, which is no control plane's; move that to another address", user)
		} else if user != "" {
			add(Note, "The hub already has this address, for LoadBalancer %s", user)
		} else if plane.host == "" {
			add(Changes, "The address is not among the container's environment variables, so it was not checked")
		} else if err != nil {
			add(Changes, "The check needs an IP address to tell whether the proxies can announce it; "+
				"take over the address behind this name, or point the name at a new endpoint")
		} else {
			state, message := o.Hub.checkAnnouncement(address, plane.usesBGP())
			add(state, "%s", message)
		}

		if isTakenOver := user != "" && len(plane.holders) == 0; !isTakenOver {
			plane.describeChanges(add)
		}
		results = append(results, r)
	}
	return results
}

func (p controlPlane) usesBGP() bool {
	return isEnabled(p.kubeVIP["bgp_enable"]) || isEnabled(p.kubeVIP["vip_routingtable"])
}

// describeChanges names the holder of the address, and what users would notice after the takeover.
func (p controlPlane) describeChanges(add func(state State, format string, args ...any)) {
	holders := diagnostic.List(p.holders, output.MaxListedNames)
	switch {
	case p.kubeVIP != nil:
		add(Note, "kube-vip manages the address, in %s", holders)
	case len(p.holders) > 0:
		add(Note, "keepalived probably manages the address, in %s", holders)
	default:
		add(Note, "No Pod holds the address; if keepalived on a host does, Fairlead can take it over, but not from a cloud's load balancer")
	}

	add(Changes, "Open connections break once, during the takeover")
	add(Changes, "Audit logs and firewalls on the nodes see a proxy's address instead of the client's")
	if p.port != "6443" {
		add(Changes, "Clients use port %s; pass it to \"endpoint create\" with --port, and that of the API servers with --server-port", p.port)
	}
	if p.usesBGP() {
		add(Changes, "kube-vip advertises the address to routers; use a class with spec.proxy.announce: BGP, "+
			"whose proxies advertise it at once, beside kube-vip")
	}
	if isEnabled(p.kubeVIP["svc_enable"]) {
		add(Changes, "This kube-vip also serves Services, which would lose their addresses without it; "+
			"set its cp_enable to false instead of removing it, or migrate the Services first")
	}
}

// userOf returns the LoadBalancer to which the hub has allocated an address, or "". h may be nil.
func (h *Hub) userOf(address netip.Addr) string {
	if h == nil {
		return ""
	}
	for _, a := range h.Addresses {
		if a.Spec.Address == address.String() && len(a.Spec.Holders) > 0 {
			return a.Spec.Holders[0].Namespace + "/" + a.Spec.Holders[0].Name
		}
	}
	return ""
}

// checkAnnouncement says whether any proxy pool can announce an address in the way that its holder does. h may be nil.
func (h *Hub) checkAnnouncement(address netip.Addr, byBGP bool) (_ State, message string) {
	if h == nil {
		return Note, "Whether the proxies can announce the address was not checked; select the hub with --context, and this cluster with --tenant-context"
	}
	if h.OwnEndpoints.Has(address) {
		return Blocked, "This is the hub's own endpoint, which its proxies must not serve. " + install.OwnEndpointFix
	}

	able, subnets := sets.New[string](), sets.New[string]()
	for _, p := range h.Proxies {
		announcement := p.Status.Announcement
		if announcement == nil || p.Spec.Fenced != nil || p.Status.Phase == v1alpha1.ProxyDecommissioned {
			continue
		}
		if slices.Contains(announcement.Gateways, address.String()) {
			return Blocked, fmt.Sprintf("This is the default gateway of proxy %s, so the hub does not allocate the address", p.Name)
		}
		isEstablished := func(s v1alpha1.BGPSession) bool { return s.Established }
		if byBGP && slices.ContainsFunc(announcement.BGPSessions, isEstablished) {
			able.Insert(p.Spec.Pool)
		}
		for _, link := range announcement.Links {
			subnet, err := netip.ParsePrefix(link.Address)
			if err != nil || byBGP {
				continue
			}
			subnets.Insert(subnet.Masked().String())
			if subnet.Contains(address) {
				able.Insert(p.Spec.Pool)
			}
		}
	}

	list := func(s sets.Set[string]) string {
		return diagnostic.List(slices.Sorted(maps.Keys(s)), output.MaxListedNames)
	}
	switch {
	case len(able) > 0:
		return Note, fmt.Sprintf("The proxies of pool %s can announce the address", list(able))
	case byBGP:
		return Blocked, "No proxy has a BGP session, so none can advertise the address; configure BGP in a ProxyPool"
	case slices.ContainsFunc(h.ProxyPools, func(p *v1alpha1.ProxyPool) bool { return len(p.Spec.Interfaces) > 0 }):
		return Changes, "The address is in no proxy's subnet; make sure that one of a ProxyPool's spec.interfaces is on its network"
	}
	return Blocked, fmt.Sprintf("The address is in no proxy's subnet (%s), so none can announce it; run a pool of proxies on its network",
		cmp.Or(list(subnets), "there is no proxy"))
}
