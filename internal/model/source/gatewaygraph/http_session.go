package gatewaygraph

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"regexp"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/targettype"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// sessionNamePattern matches the cookie names that the hub accepts.
var sessionNamePattern = regexp.MustCompile(`^[\w.-]{1,128}$`)

// setSessionPersistence converts the sessionPersistence of a Gateway API rule to affinity, which keeps a client
// on one target by a cookie or header. The rule's backends must be set already, because it checks that they
// support affinity.
func (b *Binding) setSessionPersistence(rule *v1alpha1.RouteRule, in gwv1.HTTPRouteRule) error {
	session := in.SessionPersistence
	if session == nil {
		return nil
	}
	kind := ptr.Deref(session.Type, gwv1.CookieBasedSessionPersistence)
	if kind != gwv1.CookieBasedSessionPersistence && kind != gwv1.HeaderBasedSessionPersistence {
		return fmt.Errorf("sessionPersistence.type %s is not supported; use Cookie or Header", kind)
	}
	if err := b.checkAffinityBackend(rule, "sessionPersistence"); err != nil {
		return err
	}

	name := b.defaultSessionName(in)
	if kind == gwv1.HeaderBasedSessionPersistence {
		if session.AbsoluteTimeout != nil {
			return errors.New("sessionPersistence.absoluteTimeout is not supported for the type Header; remove it, or use Cookie")
		}
		if session.Header != nil {
			name = string(session.Header.Name)
		}
		rule.Affinity = &v1alpha1.Affinity{Header: name} // checkRule validates the name.
		return nil
	}

	cookie := ptr.Deref(session.Cookie, gwv1.CookieConfig{})
	if ptr.Deref(cookie.Path, "/") != "/" {
		return errors.New(`sessionPersistence.cookie.path is not supported; remove it, or set it to "/"`)
	}
	if cookie.Name != nil {
		name = string(*cookie.Name)
	}
	if !sessionNamePattern.MatchString(name) {
		return errors.New(`the cookie's name in sessionPersistence can have only letters, digits, "_", "." and "-"; correct it`)
	}
	maxAge, err := cookieMaxAge(session)
	if err != nil {
		return err
	}
	rule.Affinity = &v1alpha1.Affinity{Cookie: &v1alpha1.AffinityCookie{Name: name, MaxAgeSeconds: maxAge}}
	return nil
}

// checkAffinityBackend returns an error unless the proxies alone choose the Pod for a request of rule.
// field names the setting that needs this.
func (b *Binding) checkAffinityBackend(rule *v1alpha1.RouteRule, field string) error {
	if len(rule.Split) > 1 {
		return fmt.Errorf("%s is not supported with several backendRefs; use one Service", field)
	}
	name := rule.Backend
	if len(rule.Split) == 1 {
		name = rule.Split[0].Backend
	}
	used, valid := b.Backends[name]
	if !valid {
		return nil // The requests fail anyway, and the status says why.
	}

	return b.checkPodTargets(used, field)
}

// checkPodTargets returns an error if kube-proxy chooses the Pods of a backend. field names the setting that cannot
// work then.
func (b *Binding) checkPodTargets(used Backend, field string) error {
	// The resolver reports an invalid annotation.
	targetType, _ := targettype.Of(used.Port.Service, b.graph.defaults.TargetType(), nil)
	if targetType != v1alpha1.TargetTypePod && !IsExternalName(used.Port.Service) {
		return fmt.Errorf("%s cannot work through a node port; set the annotation %s to Pod on Service %s, or join with --tunnel",
			field, v1alpha1.AnnotationTargetType, keyOf(used.Port.Service))
	}
	return nil
}

// defaultSessionName returns a cookie or header name that differs between rules, so that they share no
// sessions. It does not depend on the position of the rule.
func (b *Binding) defaultSessionName(in gwv1.HTTPRouteRule) string {
	identity, _ := json.Marshal([]any{b.Route.Kind, keyOf(b.Route).String(), in.Matches}) // These types cannot fail.
	sum := sha256.Sum256(identity)
	return fmt.Sprintf("fairlead-session-%x", sum[:6])
}

// cookieMaxAge returns the lifetime of the cookie in seconds, or 0 if it ends with the browser session.
func cookieMaxAge(session *gwv1.SessionPersistence) (int32, error) {
	if session.AbsoluteTimeout == nil {
		return 0, nil
	}
	config := ptr.Deref(session.Cookie, gwv1.CookieConfig{})
	if ptr.Deref(config.LifetimeType, gwv1.SessionCookieLifetimeType) != gwv1.PermanentCookieLifetimeType {
		return 0, errors.New("sessionPersistence.absoluteTimeout is not supported for session cookies; " +
			"remove it, or set the cookie's lifetimeType to Permanent")
	}

	lifetime, err := time.ParseDuration(string(*session.AbsoluteTimeout))
	if err != nil {
		return 0, err
	}
	return int32(min(max(1, math.Ceil(lifetime.Seconds())), math.MaxInt32)), nil
}
