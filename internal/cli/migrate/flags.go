package migrate

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/validation"
)

const flagDefaultCertificate = "default-ssl-certificate"

// translateFlags carries the command-line flags of ingress-nginx that affect responses over to the class, or reports
// them as findings. docs/reference/ingress-nginx-settings.md lists all flags.
func (c *class) translateFlags(o *Objects) {
	flags := c.controller.flags
	if flags == nil {
		return
	}

	if name := flags[flagConfigMap]; name != "" && c.controller.config == nil {
		if !o.FromCluster || checkSubstituted(name) != nil {
			c.loseRestriction("The controller's ConfigMap %s may restrict access, but was not found; pass it with --filename", name)
		}
	}
	if prefix := flags["annotations-prefix"]; prefix != "" && prefix+"/" != nginxPrefix {
		c.reportFor(lacksCopies(prefix+"/", nginxPrefix), Blocked,
			"Fairlead ignores annotations with the prefix %s, which may restrict access; repeat them with the prefix %s", prefix, nginxPrefix)
		c.reportFor(lacksCopies(nginxPrefix, prefix+"/"), Changes,
			"The controller ignores annotations with the prefix %s; remove those that should have no effect", nginxPrefix)
	}
	c.translateDefaultCertificate(o, flags[flagDefaultCertificate])
	c.translateDefaultBackend(flags["default-backend-service"])
	c.checkForwardedPorts(o, flags[flagTCPServices])
	c.checkForwardedPorts(o, flags[flagUDPServices])

	if !isTrue(flags["enable-ssl-passthrough"]) {
		c.reportFor(func(ing *networkingv1.Ingress) bool { return isTrue(annotation(ing, "ssl-passthrough")) }, Blocked,
			"Without --enable-ssl-passthrough, the controller ignores the annotation ssl-passthrough, "+
				"but Fairlead would stop terminating TLS; remove the annotation")
	}
	if isTrue(flags["enable-ssl-chain-completion"]) {
		c.report(Changes, "--enable-ssl-chain-completion downloads intermediate certificates; add them to each Secret's tls.crt")
	}

	const onlyServed = "; move only those that should be served"
	if flags["watch-namespace-selector"] != "" {
		c.report(Changes, "--watch-namespace-selector ignores the Ingresses of some namespaces"+onlyServed)
	}
	if isTrue(flags["disable-catch-all"]) {
		c.reportFor(func(ing *networkingv1.Ingress) bool { return ing.Spec.DefaultBackend != nil }, Changes,
			"--disable-catch-all ignores Ingresses with spec.defaultBackend"+onlyServed)
	}
	if isTrue(flags["disable-svc-external-name"]) {
		usesExternalName := func(ing *networkingv1.Ingress) bool {
			backends := newCandidate(ing, c).services
			return slices.ContainsFunc(o.Services, func(svc corev1.Service) bool {
				return svc.Spec.Type == corev1.ServiceTypeExternalName && svc.Namespace == ing.Namespace && backends.Has(svc.Name)
			})
		}
		c.reportFor(usesExternalName, Changes, "--disable-svc-external-name disables Ingresses with ExternalName Services"+onlyServed)
	}
}

// lacksCopies selects the Ingresses that have an annotation with prefix, but not the same name and value with
// otherPrefix. That matters if ingress-nginx runs with a custom --annotations-prefix, which Fairlead does not read.
func lacksCopies(prefix, otherPrefix string) scope {
	return func(ing *networkingv1.Ingress) bool {
		for key, value := range ing.Annotations {
			if name, ok := strings.CutPrefix(key, prefix); ok && ing.Annotations[otherPrefix+name] != value {
				return true
			}
		}
		return false
	}
}

// lacksCertificate reports whether neither ing nor the class names a TLS Secret.
func (c *class) lacksCertificate(ing *networkingv1.Ingress) bool {
	lacksSecret := func(tls networkingv1.IngressTLS) bool { return tls.SecretName == "" }
	return c.spec.DefaultCertificate == nil && (len(ing.Spec.TLS) == 0 || slices.ContainsFunc(ing.Spec.TLS, lacksSecret))
}

// translateDefaultCertificate sets the class's default certificate from the value of ingress-nginx's
// --default-ssl-certificate. If that is invalid or its Secret is missing, hosts without their own certificate are
// blocked.
func (c *class) translateDefaultCertificate(o *Objects, reference string) {
	if reference == "" {
		return
	}

	namespace, name, err := splitReference(reference, validation.IsDNS1123Subdomain)
	if err == nil && o.Secrets != nil && !o.Secrets.Has(reference) {
		err = fmt.Errorf("the Secret %s does not exist; create it", reference)
	}
	if err != nil {
		c.reportFor(c.lacksCertificate, Blocked, "The class lacks --%s, which some hosts need for HTTPS: %v", flagDefaultCertificate, err)
		return
	}
	c.spec.DefaultCertificate = &ingressv1.SecretReference{Namespace: namespace, Name: name}
}

// translateDefaultBackend sets the class's default backend from the value of ingress-nginx's
// --default-backend-service, or reports why it cannot.
func (c *class) translateDefaultBackend(reference string) {
	if reference == "" {
		return
	}

	namespace, name, err := splitReference(reference, validation.IsDNS1123Label)
	if err != nil {
		c.report(Changes, "The class lacks --default-backend-service: %v", err)
		return
	}
	c.spec.DefaultBackend = &ingressv1.ServiceReference{Namespace: namespace, Name: name}
}

// splitReference parses a NAMESPACE/NAME reference to a Secret or Service in the settings of ingress-nginx,
// such as --default-backend-service. validateName checks the name, whose rules depend on the kind.
func splitReference(reference string, validateName func(string) []string) (namespace, name string, _ error) {
	if err := checkSubstituted(reference); err != nil {
		return "", "", err
	}
	namespace, name, _ = strings.Cut(reference, "/")
	if len(validation.IsDNS1123Label(namespace)) > 0 || len(validateName(name)) > 0 {
		return "", "", fmt.Errorf("%q is invalid; use NAMESPACE/NAME", reference)
	}
	return namespace, name, nil
}

// checkForwardedPorts reports each port in ingress-nginx's ConfigMap of TCP or UDP services. A class does not forward
// those ports, so each needs its own Service of type LoadBalancer. name may be "".
func (c *class) checkForwardedPorts(o *Objects, name string) {
	config := o.configMap(name)
	if config == nil {
		if name != "" && !o.FromCluster {
			c.advise("The controller forwards the ports in ConfigMap %s, which is not in the files; add it", name)
		}
		return
	}

	for _, port := range slices.Sorted(maps.Keys(config.Data)) {
		c.result.add(newFinding(Changes, "ConfigMap "+name,
			"Fairlead does not forward port %s to %s; create a Service of type LoadBalancer for it", port, config.Data[port]))
	}
}
