package hubname

import (
	"strconv"

	"k8s.io/apimachinery/pkg/types"
)

// IngressRoute returns the name of an Ingress's Route.
func IngressRoute(ingress types.NamespacedName) string { return For(ingress) }

// IngressCertificate returns the name of a Secret's RouteCertificate.
func IngressCertificate(secret types.NamespacedName) string {
	return Unique(secret.Name, "server", secret.Namespace)
}

// IngressPasswords returns the name of the RouteCertificate with a Secret's passwords. isMap is true
// if the Secret has a key for each user.
func IngressPasswords(namespace, secret string, isMap bool) string {
	return Unique("passwords", namespace, secret, strconv.FormatBool(isMap))
}

// IngressClientCertificate returns the name of the RouteCertificate that proxies present to backends.
func IngressClientCertificate(secret types.NamespacedName) string {
	return Unique("client", secret.String())
}
