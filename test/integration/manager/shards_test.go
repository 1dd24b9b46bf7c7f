package manager_test

import (
	"context"
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/app"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/loopback"
	"fairlead.dev/fairlead/test/framework/poll"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// testShards checks that a proxy receives and may read only what its pool serves, while a Tenant moves
// between two pools of real proxies.
func testShards(h *hub) {
	port := loopback.Port(20021)
	h.startManager(app.LeaderElection{})
	from := &hub{Cluster: h.Cluster, t: h.t, name: h.name + "-from"}
	to := &hub{Cluster: h.Cluster, t: h.t, name: h.name + "-to"}
	oldAddress, newAddress := h.loopbackAddr(206), h.loopbackAddr(207)
	h.Create(h.t, from.newPool(oldAddress.String()+"/32"), from.newClass(), to.newPool(newAddress.String()+"/32"), to.newClass())
	from.runProxy("1")
	to.runProxy("1")

	tenant := h.createTenant(func(t *v1alpha1.Tenant) {
		t.Spec.TargetCIDRs = []string{"127.0.0.1/32"}
		t.Spec.Classes = []string{from.name}
	})
	l := h.newLoadBalancer("web", int32(port))
	l.Spec.ClassName = from.name
	l.Spec.Ports[0].TargetPort = int32(h.startGreeter().Port())
	secret := &v1alpha1.RouteCertificate{
		ObjectMeta: metav1.ObjectMeta{Namespace: h.name, Name: "passwords"},
		Spec:       v1alpha1.RouteCertificateSpec{Passwords: "user:{PLAIN}secret"},
	}
	h.Create(h.t, h.newTargetGroup("127.0.0.1"), secret, l)
	h.waitFor(l, "Programmed=True")
	open := h.dial(oldAddress, port)

	oldShard, newShard := from.watchShard(h.name), to.watchShard(h.name)
	oldShard.expect("addresses loadbalancers routecertificates targetgroups")
	newShard.expect("")
	newShard.expectKeysForbidden(h.name)
	oldShard.expectKeysForbidden(metav1.NamespaceAll)

	kubetest.Update(h.t, h.API, tenant, func(t *v1alpha1.Tenant) { t.Spec.Classes = []string{from.name, to.name} })
	newShard.expect("loadbalancers routecertificates targetgroups")

	kubetest.Update(h.t, h.API, l, func(l *clusterv1.LoadBalancer) { l.Spec.ClassName = to.name })
	h.waitForAddresses(l, newAddress)
	h.waitFor(l, "Programmed=True")
	h.dial(newAddress, port)
	if err := ping(open); err != nil {
		h.t.Errorf("a connection through the previous pool failed: %v", err)
	}
	kubetest.Must(h.t, open.Close())

	kubetest.Update(h.t, h.API, tenant, func(t *v1alpha1.Tenant) { t.Spec.Classes = []string{to.name} })
	newShard.expect("addresses loadbalancers routecertificates targetgroups")
	oldShard.expect("")
	oldShard.expectKeysForbidden(h.name)
}

// shard holds what the watches of a pool's proxy deliver about one namespace.
type shard struct {
	*hub
	namespace    string
	asProxy      client.Client
	inbox        *watch.Inbox
	objects      watch.Objects
	certificates *watch.CertificateMirror
}

// watchShard runs the watches of the pool's proxy "1", with its credential.
func (h *hub) watchShard(namespace string) *shard {
	name := h.name + "-1"
	config := kubetest.Config(h.t, h.ProxyKubeconfig(h.t, name))
	hubClient, err := watch.NewClient(config, h.API.Scheme(), name, func(resource string, err error) {
		h.t.Logf("%s watches %s: %v", name, resource, err)
	})
	kubetest.Must(h.t, err)

	s := &shard{
		hub:          h,
		namespace:    namespace,
		asProxy:      kubetest.Client(h.t, config),
		inbox:        watch.NewInbox(func(watch.Resource, string) {}),
		objects:      watch.NewObjects(),
		certificates: hubClient.MirrorCertificates(make(chan struct{}, 1)),
	}
	self := watch.NewSelf(s.inbox)
	kubetest.Run(h.t, "the watches of "+name, func(ctx context.Context) error {
		hubClient.Source(h.name).Watch(ctx, s.inbox, self)
		return nil
	})
	return s
}

// expect waits until the shard has one object of each of these resources, and no other.
func (s *shard) expect(resources string) {
	s.t.Helper()
	poll.Eventually(s.t, waitTimeout, fmt.Sprintf("pool %s to have %q", s.name, resources), func(context.Context) error {
		update := s.inbox.Take()
		for _, c := range update.Changes {
			s.objects.Apply(c)
		}
		if got := s.describe(); got != resources || !update.Complete {
			return fmt.Errorf("got %q, complete: %t", got, update.Complete)
		}
		return nil
	})
}

func (s *shard) describe() string {
	isOurs := func(h v1alpha1.Holder) bool { return h.Namespace == s.namespace }

	var resources []string
	for c := range s.objects.All {
		address, isAddress := c.Object.(*v1alpha1.Address)
		if c.Key.Namespace == s.namespace || isAddress && slices.ContainsFunc(address.Spec.Holders, isOurs) {
			resources = append(resources, c.Resource.String())
		}
	}
	certificates, _, _ := s.certificates.List()
	for _, c := range certificates {
		if c.(client.Object).GetNamespace() == s.namespace {
			resources = append(resources, "routecertificates")
		}
	}
	slices.Sort(resources)
	return strings.Join(resources, " ")
}

func (s *shard) expectKeysForbidden(namespace string) {
	s.t.Helper()
	poll.Eventually(s.t, waitTimeout, "pool "+s.name+" to be denied the keys", func(ctx context.Context) error {
		err := s.asProxy.List(ctx, &v1alpha1.RouteCertificateList{}, client.InNamespace(namespace))
		if !apierrors.IsForbidden(err) {
			return fmt.Errorf("listing in namespace %q returned %w", namespace, err)
		}
		return nil
	})
}
