package translate

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

var errAffinityThroughNodePort = fmt.Errorf(
	"session affinity needs Pod targets, because a node chooses a Pod for each connection; "+
		"set the annotation %s to Pod, or join with --tunnel",
	v1alpha1.AnnotationTargetType)

// convertAffinity converts the rule's session affinity, which keeps a client on one target by a cookie, a header, or
// the hash of a template.
func (c *ruleConverter) convertAffinity() error {
	in := c.in.Affinity
	switch {
	case in == nil:
		return nil
	case !hasOneMethod(in):
		return errors.New("affinity needs either a cookie, a header or a hash key; set one of them")
	case len(c.in.Split) > 1:
		return errors.New("session affinity cannot keep a client on one of several weighted backends; use one backend")
	case in.Cookie != nil:
		return c.convertAffinityCookie(in.Cookie)
	case in.Header != "":
		return c.convertAffinityHeader(strings.ToLower(in.Header))
	}

	key := lb.Template(in.HashKey)
	parts, err := key.Parts()
	if err != nil {
		return err
	}
	if len(parts) > maxVariables {
		return fmt.Errorf("the hash key has more than %d parts; simplify it", maxVariables)
	}
	c.out.Affinity = &lb.Affinity{HashKey: key}
	return nil
}

func hasOneMethod(in *v1alpha1.Affinity) bool {
	methods := 0
	for _, isSet := range []bool{in.Cookie != nil, in.Header != "", in.HashKey != ""} {
		if isSet {
			methods++
		}
	}
	return methods == 1
}

// convertAffinityHeader sets up session affinity by a header that records the client's target, as a cookie
// would. It is not a header to hash, which is what HashKey is for.
func (c *ruleConverter) convertAffinityHeader(name string) error {
	if err := checkHeader(name, ""); err != nil {
		return err
	}
	if isReservedHeader(name) {
		return fmt.Errorf("header %q cannot hold a session; choose another name", name)
	}
	c.out.Affinity = &lb.Affinity{Header: name}
	return nil
}

// convertAffinityCookie sets up session affinity by a cookie that records the client's target. It rejects
// characters that would break the Set-Cookie header, or add attributes to it.
func (c *ruleConverter) convertAffinityCookie(in *v1alpha1.AffinityCookie) error {
	text := in.Name + in.Path + in.Domain + in.SameSite
	if !isPrintable(text) || strings.ContainsAny(text, `; "`) {
		return errors.New("the affinity cookie has a space, a quote, a semicolon or a character that is not ASCII; correct it")
	}
	c.out.Affinity = &lb.Affinity{Cookie: &lb.AffinityCookie{
		Name:     in.Name,
		Path:     cmp.Or(in.Path, "/"),
		Domain:   in.Domain,
		SameSite: in.SameSite,
		MaxAge:   time.Duration(in.MaxAgeSeconds) * time.Second,
		Secure:   in.Secure,
	}}
	return nil
}

// prepareBackends marks the backends of a rule with the features that the rule uses: session affinity,
// retries, and upgrades such as WebSockets. Data planes configure a backend apart from its rules, so they need
// the marks there. It returns an error for affinity through a node port, where the Node chooses the Pod.
func (c *routeConverter) prepareBackends(rule *lb.Rule) error {
	for _, id := range rule.Destinations() {
		backend := c.out.Backends[id.Pool]
		// Envoy would eject a Pod that closes a few WebSockets. It ejects no node ports.
		rule.HTTP1Upgrades = rule.HTTP1Upgrades || backend.HTTP2 || !backend.NodePort
		rule.BufferBody = rule.BufferBody && !backend.HTTP2 // The streams of gRPC need both directions at once.
	}

	for _, id := range rule.Destinations() {
		backend := c.out.Backends[id.Pool]
		if rule.Affinity != nil && backend.NodePort {
			return errAffinityThroughNodePort
		}
		backend.Affinity = backend.Affinity || rule.Affinity != nil
		backend.Hashed = backend.Hashed || rule.Affinity != nil && rule.Affinity.HashKey != ""
		backend.RuleRetries = backend.RuleRetries || rule.Retry != nil
		backend.HTTP1Upgrades = backend.HTTP1Upgrades || rule.HTTP1Upgrades
		c.out.Backends[id.Pool] = backend
	}
	return nil
}
