package proxystate

import (
	"errors"
	"fmt"
	"maps"
	"strconv"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// Version is a resource version, comparable with others of the same resource. Zero means none.
type Version uint64

// ParseVersion reads a resource version; an empty one is 0.
func ParseVersion(s string) (Version, error) {
	if s == "" {
		return 0, nil
	}
	v, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("resource version %q: must be a number", s)
	}
	return Version(v), nil
}

// ErrUnorderedVersions means that the hub's resource versions cannot be compared, so the manager
// cannot determine whether a proxy has applied a change.
var ErrUnorderedVersions = errors.New("the hub's API server must use ordered integers as resource versions")

// CheckVersions returns an error that wraps ErrUnorderedVersions unless the versions are integers
// that never decrease. Pass versions of one resource type, oldest first. Kubernetes guarantees this
// ordering from 1.35 on. Earlier releases behave the same way when they store objects in etcd.
func CheckVersions(versions ...string) error {
	var previous Version
	for _, s := range versions {
		v, err := ParseVersion(s)
		if err != nil {
			return fmt.Errorf("%w, but returned %q", ErrUnorderedVersions, s)
		}
		if v < previous {
			return fmt.Errorf("%w, but returned %d after %d", ErrUnorderedVersions, v, previous)
		}
		previous = v
	}
	return nil
}

// Resource names under which a Vector stores resource versions.
const (
	LoadBalancers = "loadbalancers"
	TargetGroups  = "targetgroups"
	Addresses     = "addresses"
	Classes       = "loadbalancerclasses"
	Tenants       = "tenants"
	Routes        = "routes"
)

// Vector maps plural resource names to versions. A missing entry is 0.
// A Vector must not be modified once it is shared.
type Vector map[string]Version

// ParseVector parses the versions that a proxy reports. It omits entries that are not numbers.
func ParseVector(versions v1alpha1.ResourceVersions) Vector {
	out := make(Vector, len(versions))
	for resource, s := range versions {
		if v, err := ParseVersion(s); err == nil && v > 0 {
			out[resource] = v
		}
	}
	return out
}

// Reaches reports whether every resource version in need is matched or exceeded by the version of
// the same resource in v.
func (v Vector) Reaches(need Vector) bool {
	for resource, version := range need {
		if v[resource] < version {
			return false
		}
	}
	return true
}

// Max returns a new Vector with the later version of each resource.
func (v Vector) Max(o Vector) Vector {
	out := make(Vector, len(v))
	maps.Copy(out, v)
	for resource, version := range o {
		out[resource] = max(out[resource], version)
	}
	return out
}
