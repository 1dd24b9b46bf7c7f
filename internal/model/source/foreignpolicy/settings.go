package foreignpolicy

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/lbclass"
	"fairlead.dev/fairlead/internal/util/commalist"
	v1 "k8s.io/api/core/v1"
)

// Protection names the setting of Fairlead that replaces a foreign restriction.
type Protection string

const (
	// None is for a setting that does not restrict access.
	None Protection = ""
	// Unknown is for a setting that may restrict access in any way, so nothing is known to replace it.
	Unknown Protection = "unknown"

	AllowedRanges      Protection = "allowedSourceRanges in a RoutePolicy"
	DeniedRanges       Protection = "deniedSourceRanges in a RoutePolicy"
	BasicAuth          Protection = "basicAuth in a RoutePolicy"
	ExternalAuth       Protection = "externalAuth in a RoutePolicy"
	ClientLimits       Protection = "clientLimits in a RoutePolicy"
	BodyLimit          Protection = "maxBodyBytes in a RoutePolicy"
	ClientCertificates Protection = "spec.tls.frontend of the Gateway"
	InternalAddress    Protection = "the Gateway's annotation " + v1alpha1.AnnotationInternal
)

// Setting is a part of a foreign object.
type Setting struct {
	// Field holds one or more paths, such as spec.basicAuth.
	Field string
	Needs Protection
	// Ranges holds the valid CIDRs of a setting that needs AllowedRanges or DeniedRanges.
	Ranges []string
	// Advice names the equivalent of a setting that needs None, if there is one.
	Advice string
}

// classifier returns the settings for the value of a field, without their Field.
type classifier func(value any) []Setting

func changes(advice string) classifier {
	return func(any) []Setting { return []Setting{{Advice: advice}} }
}

func needs(protection Protection) classifier {
	return func(value any) []Setting { return []Setting{{Needs: protection, Ranges: parseRanges(textsIn(value))}} }
}

// classify looks up each field of a foreign policy in k, to find out whether it restricts access and what replaces it
// in Fairlead. part is the spec or a nested object, and prefix is its path with a final dot, or "".
func (k Kind) classify(prefix string, part object) (settings []Setting) {
	paths := slices.Collect(maps.Keys(k.fields))
	for _, key := range slices.Sorted(maps.Keys(part)) {
		path := prefix + key
		if slices.ContainsFunc(paths, func(listed string) bool { return strings.HasPrefix(listed, path+".") }) {
			settings = append(settings, k.classify(path+".", as[object](part[key]))...)
			continue
		}

		classify := k.fields[path]
		if classify == nil {
			classify = k.others
		}
		for _, s := range classify(part[key]) {
			s.Field = "spec." + path
			settings = append(settings, s)
		}
	}
	return settings
}

// merge joins the settings that have the same remedy.
func merge(settings []Setting) (merged []Setting) {
	for _, s := range settings {
		i := slices.IndexFunc(merged, func(other Setting) bool {
			return other.Needs == s.Needs && other.Advice == s.Advice && slices.Equal(other.Ranges, s.Ranges)
		})
		if i < 0 {
			merged = append(merged, s)
		} else {
			merged[i].Field += ", " + s.Field
		}
	}
	return merged
}

// classifyAuthorization returns the Fairlead settings that replace spec.authorization of Envoy Gateway's
// SecurityPolicy. Only rules about client addresses have an equivalent: allowed or denied source ranges.
func classifyAuthorization(value any) (settings []Setting) {
	authorization := as[object](value)
	var allowed, denied []string
	for _, entry := range as[[]any](authorization["rules"]) {
		rule := as[object](entry)
		principal := as[object](rule["principal"])
		ranges := textsIn(principal["clientCIDRs"])
		switch {
		case len(ranges) == 0 || len(principal) > 1 || rule["operation"] != nil || rule["cel"] != nil:
			return []Setting{{Needs: Unknown}}
		case rule["action"] == "Allow":
			allowed = append(allowed, ranges...)
		default:
			denied = append(denied, ranges...)
		}
	}

	if authorization["defaultAction"] != "Allow" {
		if len(allowed) == 0 {
			return []Setting{{Needs: DeniedRanges, Ranges: []string{"0.0.0.0/0", "::/0"}}}
		}
		settings = append(settings, Setting{Needs: AllowedRanges, Ranges: parseRanges(allowed)})
	}
	if len(denied) > 0 {
		settings = append(settings, Setting{Needs: DeniedRanges, Ranges: parseRanges(denied)})
	}
	return settings
}

// classifyServiceAnnotations returns what a Gateway needs to replace the annotations that Envoy Gateway puts on the
// Service of its proxies. Those for an internal address or source ranges restrict access.
func classifyServiceAnnotations(value any) []Setting {
	annotations := map[string]string{}
	for key, text := range as[object](value) {
		annotations[key] = as[string](text)
	}

	settings := []Setting{{Advice: "copy those that request addresses to spec.infrastructure.annotations of the Gateway"}}
	if lbclass.RequestOf(annotations).InternalBy() != "" {
		settings = append(settings, Setting{Needs: InternalAddress})
	}
	if ranges := commalist.Split(annotations[v1.AnnotationLoadBalancerSourceRangesKey]); len(ranges) > 0 {
		settings = append(settings, Setting{Needs: AllowedRanges, Ranges: parseRanges(ranges)})
	}
	return settings
}

func classifyServiceType(value any) []Setting {
	if value == string(v1.ServiceTypeLoadBalancer) {
		return nil
	}
	return []Setting{{Needs: InternalAddress}}
}

// parseRanges returns the valid addresses and CIDRs among texts as CIDRs.
func parseRanges(texts []string) (ranges []string) {
	for _, text := range texts {
		if prefix, err := netip.ParsePrefix(text); err == nil {
			ranges = append(ranges, prefix.Masked().String())
		} else if ip, err := netip.ParseAddr(text); err == nil {
			ranges = append(ranges, netip.PrefixFrom(ip, ip.BitLen()).String())
		}
	}
	return ranges
}

type object = map[string]any

// as returns a decoded JSON value, or the zero value if it has another type.
func as[T any](value any) T {
	typed, _ := value.(T)
	return typed
}

func textsIn(list any) (texts []string) {
	for _, entry := range as[[]any](list) {
		texts = append(texts, as[string](entry))
	}
	return texts
}
