package targetstate

import (
	"maps"
	"strings"
)

// Strip returns a copy of a Machine's annotations without those that Annotate wrote for any
// LoadBalancer. It keeps annotations that others wrote, such as other controllers' deletion hooks,
// DisabledAnnotation, and a NameAnnotation propagated from the control plane object.
func Strip(annotations map[string]string) map[string]string {
	out := annotations
	for name := range statesIn(annotations) {
		out = Annotate(out, name, Decision{}, "", false)
	}
	out = maps.Clone(out)
	maps.DeleteFunc(out, func(key, value string) bool {
		return isHook(key, value) || key == StatusAnnotation || strings.HasPrefix(key, DesiredStatePrefix)
	})
	return out
}

// HasAnyHook reports whether annotations contain the deletion hook of any LoadBalancer.
func HasAnyHook(annotations map[string]string) bool {
	for key, value := range annotations {
		if isHook(key, value) {
			return true
		}
	}
	return false
}

func isHook(key, value string) bool {
	return value == HookValue && (strings.HasPrefix(key, preDrain+hookPrefix) || strings.HasPrefix(key, preTerminate+hookPrefix))
}
