package translate

import (
	"fmt"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"k8s.io/apimachinery/pkg/util/validation"
)

// maxHeaderChangeBytes bounds the names and values that one set of changes adds to each message.
const maxHeaderChangeBytes = 16 << 10

func (c *ruleConverter) convertHeaderChanges() (err error) {
	c.out.RequestHeaders, err = requestHeaderChanges(c.in.RequestHeaders)
	if err != nil {
		return err
	}
	c.out.ResponseHeaders, err = headerChanges(c.in.ResponseHeaders, isReservedInResponses)
	return err
}

// shareHeaders converts the header changes that apply to only one backend of a weighted split. It returns nil if the
// backend has none.
func shareHeaders(in *v1alpha1.WeightedBackend) (*lb.ShareHeaders, error) {
	if in.RequestHeaders == nil && in.ResponseHeaders == nil {
		return nil, nil
	}
	request, err := requestHeaderChanges(in.RequestHeaders)
	if err != nil {
		return nil, err
	}
	response, err := headerChanges(in.ResponseHeaders, isReservedInResponses)
	if err != nil {
		return nil, err
	}
	return &lb.ShareHeaders{Request: request, Response: response}, nil
}

func requestHeaderChanges(in *v1alpha1.HeaderChanges) (lb.HeaderChanges, error) {
	out, err := headerChanges(in, isReservedHeader)
	for _, h := range slices.Concat(out.Set, out.Add) {
		if h.SkipErrors {
			return out, fmt.Errorf("request header %q has skipErrors, which applies only to responses; remove it", h.Name)
		}
	}
	return out, err
}

// headerChanges converts and validates the headers that a rule sets, adds or removes in a request or a response.
// isReserved identifies the headers that tenants must not change.
func headerChanges(in *v1alpha1.HeaderChanges, isReserved func(string) bool) (lb.HeaderChanges, error) {
	if in == nil {
		return lb.HeaderChanges{}, nil
	}
	out := lb.HeaderChanges{Set: convertHeaders(in.Set), Add: convertHeaders(in.Add)}
	changed := slices.Concat(out.Set, out.Add)
	for _, name := range in.Remove {
		name = strings.ToLower(name)
		out.Remove = append(out.Remove, name)
		changed = append(changed, lb.Header{Name: name})
	}

	bytes := 0
	var templates []lb.Template
	for _, h := range changed {
		if h.Template && h.SkipErrors {
			return out, fmt.Errorf("header %q has both template and skipErrors; remove one of them", h.Name)
		}
		if h.Template {
			templates = append(templates, lb.Template(h.Value))
		}
		bytes += len(h.Name) + len(h.Value)
		if err := checkHeader(h.Name, h.Value); err != nil {
			return out, err
		}
		if isReserved(h.Name) {
			return out, fmt.Errorf("header %q cannot be changed; remove that change", h.Name)
		}
	}
	if bytes > maxHeaderChangeBytes {
		return out, fmt.Errorf("the changed headers have more than %d KiB; shorten them", maxHeaderChangeBytes>>10)
	}
	return out, checkMessageTemplates(templates...)
}

func convertHeaders(in []v1alpha1.Header) (out []lb.Header) {
	for _, h := range in {
		out = append(out, lb.Header{
			Name:       strings.ToLower(h.Name),
			Value:      h.Value,
			Template:   h.Template,
			SkipErrors: h.SkipErrors,
			Inherited:  h.Inherited,
		})
	}
	return out
}

func checkHeader(name, value string) error {
	if len(validation.IsHTTPHeaderName(name)) > 0 || !isPrintable(value) {
		return fmt.Errorf("header %q has an invalid name or value; use letters, digits and hyphens in the name, and ASCII in the value", name)
	}
	return nil
}

// isReservedHeader reports whether a header delimits messages, controls Envoy, or is the proxy's own.
func isReservedHeader(name string) bool {
	return name == "forwarded" || name == "x-forwarded-for" || name == "x-forwarded-host" || isReservedInResponses(name)
}

// isReservedInResponses omits the headers that only tell a backend about the client.
func isReservedInResponses(name string) bool {
	switch name {
	case "host", "connection", "content-length", "transfer-encoding", "upgrade":
		return true
	}
	return strings.HasPrefix(name, lb.EnvoyHeaderPrefix) || strings.HasPrefix(name, lb.InternalHeaderPrefix)
}
