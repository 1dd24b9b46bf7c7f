package migrate

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	"fairlead.dev/fairlead/internal/util/commalist"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// readHeaderMaps reads the ConfigMaps that the Ingresses refer to.
func (o *Objects) readHeaderMaps(ctx context.Context, c client.Reader) error {
	for i := range o.Ingresses {
		for _, key := range ingressnginx.ConfigMapsOf(&o.Ingresses[i]) {
			if err := o.readConfigMap(ctx, c, key.String()); err != nil {
				return err
			}
		}
	}
	return nil
}

// readClassParameters does nothing before Fairlead is installed.
func (o *Objects) readClassParameters(ctx context.Context, c client.Reader) error {
	var list ingressv1.IngressClassParametersList
	err := c.List(ctx, &list)
	if err != nil && !meta.IsNoMatchError(err) && !apierrors.IsNotFound(err) && !runtime.IsNotRegisteredError(err) {
		return fmt.Errorf("listing IngressClassParameters: %w", err)
	}
	o.IngressClassParameters = list.Items
	return nil
}

// referenceFindings reports, for "migrate check", problems with the objects that the annotations of the Ingress
// c name: its ConfigMaps of headers, and its default-backend Service. A missing Service counts only if the
// input is a cluster rather than files.
func (h *hostCheck) referenceFindings(c *candidate) []Finding {
	var findings []Finding
	configMaps := ingressnginx.ConfigMaps{}
	for _, key := range ingressnginx.ConfigMapsOf(c.ing) {
		configMap := h.objects.configMap(key.String())
		if configMap == nil && !h.objects.FromCluster {
			findings = append(findings, c.finding(Changes, "Its headers are in ConfigMap %s, which is not in the files; add it", key))
			continue
		}
		configMaps[key] = configMap
	}
	findings = append(findings, previewFindings(c, ingressnginx.Preview{Problems: ingressnginx.PreviewConfigMaps(c.ing, configMaps)})...)

	name := strings.TrimSpace(c.ing.Annotations[nginxPrefix+"default-backend"])
	if name != "" && h.objects.FromCluster && h.services[c.ing.Namespace+"/"+name] == nil {
		findings = append(findings, c.finding(Changes, "The Service %s in its annotation default-backend does not exist; create it", name))
	}
	return findings
}

// usesPodTargets reports whether c reaches svc without a node port, even if that is not the agent's default.
func (h *hostCheck) usesPodTargets(c *candidate, svc *corev1.Service) bool {
	if h.objects.Tunnel {
		return true
	}

	inherited, _ := targettype.Of(&corev1.Service{ObjectMeta: c.ing.ObjectMeta}, v1alpha1.TargetTypeNodePort, nil)
	targetType, _ := targettype.Of(svc, inherited, nil)
	return targetType == v1alpha1.TargetTypePod
}

// backendFindings reports the backend Services of Ingress c that would not work with Fairlead: missing ones,
// ExternalName Services that it would refuse, and those that use node ports although session affinity needs Pod
// targets.
func (h *hostCheck) backendFindings(c *candidate, preview ingressnginx.Preview) []Finding {
	var findings []Finding
	for _, name := range sets.List(c.services) {
		svc := h.services[c.ing.Namespace+"/"+name]
		if svc == nil && h.objects.FromCluster {
			findings = append(findings, c.finding(Changes,
				"Requests for Service %s get status 503 because it does not exist; create it, or correct the Ingress", name))
			continue
		}
		if svc == nil {
			svc = &corev1.Service{}
		}

		if svc.Spec.Type == corev1.ServiceTypeExternalName {
			findings = append(findings, h.namedServiceFindings(c, svc.Spec.ExternalName, "the externalName of Service "+name, Blocked)...)
			continue
		}
		if preview.NeedsPodTargets && !h.usesPodTargets(c, svc) {
			findings = append(findings, c.finding(Blocked,
				"Affinity needs Pod targets; check and join with --tunnel, "+
					"or let the proxies reach the Pods and set the annotation %s of Service %s to Pod",
				v1alpha1.AnnotationTargetType, name))
		}
	}
	return findings
}

// bypassFindings warns if Ingress c restricts its clients but a backend would have a node port. Anyone who reaches a
// Node could use that port to avoid the restriction.
func (h *hostCheck) bypassFindings(c *candidate) []Finding {
	services := sets.New[string]()
	for name := range c.services {
		if c.selectsClients && h.wouldHaveNodePort(c, name) {
			services.Insert(name)
		}
	}
	if warning := routespec.NodePortBypass(services); warning != nil {
		return []Finding{c.finding(Changes, "%s", warning.Message)}
	}
	return nil
}

// inheritedFindings returns the problems that Ingress c has only because of its class's settings: node ports that
// bypass the class's restrictions, and an unusable global authenticator. The findings name the class, because that is
// where to fix them.
func (h *hostCheck) inheritedFindings(c *candidate, preview ingressnginx.Preview) []Finding {
	var findings []Finding
	hasNodePort := slices.ContainsFunc(c.services.UnsortedList(), func(name string) bool { return h.wouldHaveNodePort(c, name) })
	if hasNodePort && !c.selectsClients && (preview.SelectsClients || len(c.class.spec.SourceRanges) > 0) {
		findings = append(findings, c.finding(Changes,
			"Hosts that reach the Nodes can bypass its restrictions through the backends' node ports; "+
				"use Pod targets or a firewall rule, or check and join with --tunnel"))
	}
	if c.inherits("auth-url") && !c.isCanary() {
		findings = append(findings, h.authenticatorFindings(c, preview.AuthHost)...)
	}

	for i := range findings {
		findings[i].Object = c.class.object()
	}
	return findings
}

// wouldHaveNodePort reports whether the named backend Service of Ingress c would be reachable on a node port after
// the migration. Either it has one already, or the agent would create a companion NodePort Service because the proxies
// do not reach its Pods directly.
func (h *hostCheck) wouldHaveNodePort(c *candidate, name string) bool {
	svc := h.effectiveBackend(c, name)
	if svc == nil {
		return false
	}

	isExposed := svc.Spec.Type == corev1.ServiceTypeNodePort || svc.Spec.Type == corev1.ServiceTypeLoadBalancer
	hasOwnNodePort := isExposed && !targettype.LacksNodePorts(svc)
	needsCompanion := !h.usesPodTargets(c, svc)
	return hasOwnNodePort || needsCompanion
}

// effectiveBackend returns the Service whose Pods receive the requests for the named backend of Ingress c.
//
// An ExternalName Service is only a DNS alias, so the result is the Service that it points to. The result is nil if
// it points to anything else, such as a host outside the cluster.
//
// A backend that is missing from the input may still exist in the cluster, or be created later. It counts as a
// Service with default settings.
func (h *hostCheck) effectiveBackend(c *candidate, name string) *corev1.Service {
	svc := h.services[c.ing.Namespace+"/"+name]
	if svc == nil {
		return &corev1.Service{}
	}
	if svc.Spec.Type != corev1.ServiceTypeExternalName {
		return svc
	}

	target, _ := ingressnginx.ServiceNamedBy(strings.TrimSuffix(svc.Spec.ExternalName, "."))
	return h.services[target.String()]
}

// authenticatorFindings checks the host in auth-url, unless an Ingress serves it.
func (h *hostCheck) authenticatorFindings(c *candidate, host string) []Finding {
	if _, isService := ingressnginx.ServiceNamedBy(host); !isService && len(h.neighbors[c.class][host]) > 0 {
		return nil
	}
	return h.namedServiceFindings(c, host, "auth-url", Blocked)
}

// namedServiceFindings checks a host that Ingress c names in auth-url, mirror-target or an ExternalName
// Service. Fairlead needs a grant in the Tenant for a host outside the cluster, and the owner's consent for a
// Service in another namespace. place says where the host is written. unusable is the state of the finding if
// the Service is missing or does not consent.
func (h *hostCheck) namedServiceFindings(c *candidate, host, place string, unusable State) []Finding {
	name, certain := ingressnginx.ServiceNamedBy(strings.TrimSuffix(host, "."))
	svc := h.services[name.String()]
	switch {
	case host == "":
		return nil
	case svc == nil && !certain:
		allowList := "its spec.targetCIDRs"
		if h.objects.Tunnel {
			allowList = "the ConfigMap fairlead-tunnel-networks"
		}
		// The check cannot see the Tenant, so nobody could resolve the state Blocked.
		return []Finding{c.finding(Changes, "Fairlead refuses the host %s in %s by default; before you move this Ingress, "+
			"add %s to the Tenant's spec.externalHostNamespaces, and the host's addresses to %s",
			host, place, c.ing.Namespace, allowList)}
	case svc == nil && h.objects.FromCluster:
		return []Finding{c.finding(unusable, "The Service %s in %s does not exist; create it, or correct the name", name, place)}
	case name.Namespace == c.ing.Namespace:
		return nil
	case place == "auth-url" && c.inherits(place):
		return nil // The authenticator of a class needs no consent.
	case svc == nil:
		return []Finding{c.finding(Changes, "The Service %s in %s may have to consent, but is not in the files; add it", name, place)}
	}

	if listsNamespace(commalist.Split(svc.Annotations[v1alpha1.AnnotationSharingNamespaces]), c.ing.Namespace) {
		return nil
	}
	return []Finding{c.finding(unusable, "The Service %s in %s is in another namespace; add %s to its annotation %s",
		name, place, c.ing.Namespace, v1alpha1.AnnotationSharingNamespaces)}
}

// secretFindings reports the Secrets that Ingress c needs but that do not exist, if the cluster's Secrets are known.
// It also reports an Ingress that needs HTTPS but would have no certificate.
func (h *hostCheck) secretFindings(c *candidate, preview ingressnginx.Preview) []Finding {
	var findings []Finding
	// If the controller has a default certificate that the class lacks, the class has the finding.
	if preview.NeedsDefaultCertificate && c.class.controller.flags[flagDefaultCertificate] == "" {
		findings = append(findings, c.finding(Changes,
			"It needs HTTPS, but has no certificate; name a Secret in spec.tls, or set spec.defaultCertificate of the class"))
	}

	names := slices.Clone(preview.Secrets)
	for _, tls := range c.ing.Spec.TLS {
		names = append(names, tls.SecretName)
	}
	for _, name := range names {
		if name == "" || h.objects.Secrets == nil {
			continue
		}
		if !strings.Contains(name, "/") {
			name = c.ing.Namespace + "/" + name
		}
		if !h.objects.Secrets.Has(name) {
			findings = append(findings, c.finding(Blocked, "The Secret %s does not exist; create it, or correct the Ingress", name))
		}
	}
	return findings
}
