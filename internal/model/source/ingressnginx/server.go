package ingressnginx

import (
	"cmp"
	"net/netip"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"k8s.io/apimachinery/pkg/types"
)

// maxAuthority leaves room for a DNS name and a port.
const maxAuthority = 260

var serviceHostPattern = regexp.MustCompile(`^([a-z][a-z0-9-]*)\.([a-z0-9-]+)(\.svc(\.cluster\.local)?)?$`)

// Server is the server in the URL of an annotation.
type Server struct {
	Host  string
	Port  int32
	https bool
}

// parse fills in s from the scheme and the host[:port] of a URL in an annotation, and returns false if they are
// invalid. It leaves s unchanged for a variable such as $host, which means the host of the request.
func (s *Server) parse(scheme, authority string) bool {
	if requestHostPattern.MatchString(authority) {
		return true
	}
	parsed, err := url.Parse("//" + authority)
	if err != nil || scheme == "$scheme" || len(authority) > maxAuthority {
		return false
	}

	s.https = scheme == "https"
	defaultPort := "80"
	if s.https {
		defaultPort = "443"
	}
	port, err := strconv.ParseUint(cmp.Or(parsed.Port(), defaultPort), 10, 16)
	if err != nil || port == 0 {
		return false
	}

	s.Port = int32(port)
	s.Host = strings.TrimSuffix(strings.ToLower(parsed.Hostname()), ".")
	address, err := netip.ParseAddr(s.Host)
	return (err == nil && address.Zone() == "") || routespec.IsDNSName(s.Host)
}

// Protocol returns the protocol for the URL's scheme.
func (s *Server) Protocol() v1alpha1.BackendProtocol {
	if s.https {
		return v1alpha1.BackendHTTPS
	}
	return v1alpha1.BackendHTTP
}

// ServiceNamedBy returns the Service that host may name, if any. certain is false for NAME.NAMESPACE,
// which can also be a public name.
func ServiceNamedBy(host string) (key types.NamespacedName, certain bool) {
	parts := serviceHostPattern.FindStringSubmatch(host)
	if parts == nil {
		return types.NamespacedName{}, false
	}
	return types.NamespacedName{Namespace: parts[2], Name: parts[1]}, parts[3] != ""
}
