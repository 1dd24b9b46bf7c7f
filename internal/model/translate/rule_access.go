package translate

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

const defaultBurstMultiplier = 5

// passwordVersions returns the value of lb.Route.PasswordVersions, which is nil for most Routes.
func passwordVersions(r *v1alpha1.Route) (versions map[string]string) {
	for _, host := range r.Spec.VirtualHosts {
		for i := range host.Rules {
			auth := host.Rules[i].BasicAuth
			if auth == nil || auth.CredentialsVersion == "" {
				continue
			}
			if versions == nil {
				versions = map[string]string{}
			}
			versions[auth.Credentials] = auth.CredentialsVersion
		}
	}
	return versions
}

// convertAuthentication converts the rule's password check and external authenticator. SatisfyAny lets a
// client pass with only one of those checks or an allowed source range, so it is set only if the rule
// authenticates.
func (c *ruleConverter) convertAuthentication() error {
	if in := c.in.BasicAuth; in != nil {
		if !isPrintable(in.Realm) || strings.ContainsAny(in.Realm, `"\`) {
			return errors.New("the realm has a quote, a backslash or a character that is not ASCII; remove it")
		}
		c.out.BasicAuth = &lb.BasicAuth{Realm: in.Realm, Credentials: in.Credentials}
	}

	if in := c.in.ExternalAuth; in != nil {
		auth, err := c.externalAuth(in)
		if err != nil {
			return err
		}
		c.out.ExternalAuth = auth
	}

	c.out.SatisfyAny = c.in.SatisfyAny && c.out.Authenticates()
	return nil
}

// externalAuth converts the settings of an authenticator, the external service that the proxy asks whether to allow
// each request. An unavailable backend is an error, so that the rule is never served without authentication.
func (c *ruleConverter) externalAuth(in *v1alpha1.ExternalAuth) (*lb.ExternalAuth, error) {
	out := &lb.ExternalAuth{
		Forward:         in.Style == v1alpha1.ExternalAuthForward,
		GRPC:            in.Style == v1alpha1.ExternalAuthGRPC,
		Host:            lb.Template(in.Host),
		Path:            lb.Template(in.Path),
		Method:          cmp.Or(in.Method, http.MethodGet),
		AllowedHeaders:  lowerCaseNames(in.AllowedHeaders),
		ResponseHeaders: lowerCaseNames(in.ResponseHeaders),
		SignInURL:       lb.Template(in.SignInURL),
		MaxBodyBytes:    int(in.MaxBodyBytes),
	}
	if in.Backend != "" {
		out.Backend = c.backend(".externalAuth.backend", in.Backend)
		if out.Backend == (lb.BackendID{}) {
			return nil, fmt.Errorf("the authenticator's backend %q is not available; correct it", in.Backend)
		}
	}
	for _, h := range in.SetHeaders {
		out.SetHeaders = append(out.SetHeaders, lb.Header{Name: strings.ToLower(h.Name), Value: h.Value, Template: h.Template})
	}
	return out, checkExternalAuth(out)
}

// checkExternalAuth validates the tenant's settings for an external authenticator before they reach the data plane:
// its templates, its path, and the headers that are sent to it or copied from its response.
func checkExternalAuth(auth *lb.ExternalAuth) error {
	if auth.GRPC && auth.Backend == (lb.BackendID{}) {
		return errors.New("a gRPC authenticator needs a backend; set externalAuth.backend")
	}

	templates := []lb.Template{auth.Host, auth.Path, auth.SignInURL}
	for _, h := range auth.SetHeaders {
		if err := checkHeader(h.Name, h.Value); err != nil {
			return err
		}
		if h.Template {
			templates = append(templates, lb.Template(h.Value))
		}
	}
	for _, template := range templates {
		if !isPrintable(string(template)) {
			return fmt.Errorf("%q has a character that is not ASCII; percent-encode it", template)
		}
		if _, err := template.Parts(); err != nil {
			return err
		}
	}
	if auth.Path != "" && auth.Path[0] != '/' && auth.Path[0] != '$' {
		return fmt.Errorf("the authenticator's path %q is not a path; start it with a slash", auth.Path)
	}

	for _, name := range slices.Concat(auth.AllowedHeaders, auth.ResponseHeaders) {
		if err := checkHeader(name, ""); err != nil {
			return err
		}
	}
	for _, name := range auth.ResponseHeaders {
		if isReservedHeader(name) {
			return fmt.Errorf("header %q cannot be copied from the authenticator; remove it", name)
		}
	}
	return nil
}

func lowerCaseNames(names []string) (out []string) {
	for _, name := range names {
		out = append(out, strings.ToLower(name))
	}
	return out
}

// convertClientLimits converts the request rate and the number of concurrent requests that the rule allows
// each client address. An error makes the rule refuse its requests.
func (c *ruleConverter) convertClientLimits() error {
	in := c.in.ClientLimits
	if in == nil {
		return nil
	}

	out := &lb.ClientLimits{
		RequestsPerSecond:  int(in.RequestsPerSecond),
		RequestsPerMinute:  int(in.RequestsPerMinute),
		BurstMultiplier:    int(cmp.Or(in.BurstMultiplier, defaultBurstMultiplier)),
		ConcurrentRequests: int(in.ConcurrentRequests),
	}
	for _, text := range in.ExemptRanges {
		prefix, err := netip.ParsePrefix(text)
		if err != nil {
			return fmt.Errorf("exempt range %q is not a CIDR; correct it", text)
		}
		out.Exempt = append(out.Exempt, prefix.Masked())
	}
	slices.SortFunc(out.Exempt, netip.Prefix.Compare)
	c.out.ClientLimits = out
	return nil
}
