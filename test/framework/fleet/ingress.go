package fleet

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/test/framework/poll"
	"fairlead.dev/fairlead/test/framework/traffic"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/cert"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// ingressPort returns the port that replaces port 80 or 443 of the example, and needs no privileges.
func (w *Network) ingressPort(example uint16) uint16 { return w.Port(8000 + example) }

// Ingress describes how to reach an Ingress over HTTPS.
type Ingress struct {
	Hostname string
	Address  netip.AddrPort
	// CAFile is the path of the certificate to trust.
	CAFile string
	// Routes holds one HTTPS route through each proxy.
	Routes []traffic.Route
}

// CurlArgs returns the arguments with which curl requests the Ingress.
func (i Ingress) CurlArgs() []string {
	host := fmt.Sprintf("%s:%d", i.Hostname, i.Address.Port())
	return []string{"--cacert", i.CAFile, "--resolve", host + ":" + i.Address.Addr().String(), "https://" + host + "/"}
}

func ingressHostname(tenant string) string { return "shop." + tenant + ".lb.example.com" }

func (f *Fleet) caFile() string { return filepath.Join(f.Dir, "ingress-ca.crt") }

// applySharedIngress creates the shared LoadBalancer, makes the class use it, and creates the hub's default certificate.
func (f *Fleet) applySharedIngress(ctx context.Context) error {
	objects, err := f.Network.Example("shared-ingress.yaml")
	if err != nil {
		return err
	}
	for _, o := range objects {
		mapPorts(o, f.Network.ingressPort)
	}
	chain, key, err := cert.GenerateSelfSignedCertKey(ingressHostname(tenantNames[0]), nil, []string{ingressHostname(tenantNames[1])})
	if err != nil {
		return err
	}
	certificate := &v1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: v1alpha1.DefaultCertificateSecret},
		Type:       v1.SecretTypeTLS,
		Data:       map[string][]byte{v1.TLSCertKey: chain, v1.TLSPrivateKeyKey: key},
	}

	const useSharedAddress = `{"spec":{"ingress":{"sharedLoadBalancer":"ingress","domain":"lb.example.com"}}}`
	return errors.Join(
		os.WriteFile(f.caFile(), chain, 0o644),
		f.Hub.API.Patch(ctx, &v1alpha1.LoadBalancerClass{Name: "edge"}, client.RawPatch(types.MergePatchType, []byte(useSharedAddress))),
		f.Hub.Apply(ctx, objects...),
		f.Hub.API.Create(ctx, certificate),
	)
}

// ServeIngress applies the example Ingress to a tenant, and waits until the tenant's Pods answer its
// generated hostname through every proxy. It requires Options.Ingress.
func (f *Fleet) ServeIngress(ctx context.Context, t *Tenant) (Ingress, error) {
	out := Ingress{Hostname: ingressHostname(t.Name()), CAFile: f.caFile()}
	trusted, err := os.ReadFile(out.CAFile)
	if err = errors.Join(err, f.ApplyExample(ctx, t.Cluster, "ingress.yaml")); err != nil {
		return out, err
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	err = poll.Until(ctx, 50*time.Millisecond, "Ingress shop in "+t.Name(), func(ctx context.Context) error {
		ingress := &networkingv1.Ingress{}
		if err := t.API.Get(ctx, client.ObjectKey{Namespace: v1.NamespaceDefault, Name: "shop"}, ingress); err != nil {
			return err
		}
		if len(ingress.Status.LoadBalancer.Ingress) == 0 {
			return errors.New("the Ingress has no address yet")
		}
		address, err := netip.ParseAddr(ingress.Status.LoadBalancer.Ingress[0].IP)
		if err != nil {
			return err
		}
		out.Address = netip.AddrPortFrom(address, f.Network.ingressPort(443))
		out.Routes = nil
		for _, route := range f.Routes(address, out.Address.Port()) {
			secure := route.HTTPS(out.Hostname, trusted)
			out.Routes = append(out.Routes, secure)
			if _, err := t.Request(ctx, secure, v1.ProtocolTCP, "shop"); err != nil {
				return err
			}
		}
		return nil
	})
	return out, err
}

// AssignIngressHost gives the Ingress of ServeIngress a host that the hub delegates to the tenant, and a
// certificate. Without them, only the generated hostname works, and the Ingress reports a warning.
func (f *Fleet) AssignIngressHost(ctx context.Context, t *Tenant) error {
	host := "shop." + t.Name() + ".example.com"
	owner := &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{Name: t.Name()}}
	delegation := fmt.Appendf(nil, `{"spec":{"hostnames":[%q]}}`, host)
	if err := f.Hub.API.Patch(ctx, owner, client.RawPatch(types.MergePatchType, delegation)); err != nil {
		return err
	}

	chain, key, err := cert.GenerateSelfSignedCertKey(host, nil, nil)
	if err != nil {
		return err
	}
	secret := &v1.Secret{
		ObjectMeta: metav1.ObjectMeta{Namespace: v1.NamespaceDefault, Name: "shop-tls"},
		Type:       v1.SecretTypeTLS,
		Data:       map[string][]byte{v1.TLSCertKey: chain, v1.TLSPrivateKeyKey: key},
	}
	if err := t.API.Create(ctx, secret); err != nil {
		return err
	}

	ingress := &networkingv1.Ingress{}
	if err := t.API.Get(ctx, client.ObjectKey{Namespace: v1.NamespaceDefault, Name: "shop"}, ingress); err != nil {
		return err
	}
	patch := client.MergeFrom(ingress.DeepCopy())
	ingress.Spec.Rules[0].Host = host
	ingress.Spec.TLS[0].Hosts = []string{host}
	return t.API.Patch(ctx, ingress, patch)
}
