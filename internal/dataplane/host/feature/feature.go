// Package feature tests which of the kernel features that a proxy uses are present.
//
// It asks the kernel instead of comparing versions, because distributions omit modules and backport
// features. A test loads the modules that it needs, and changes nothing else. All functions act on the
// network namespace of the calling thread.
package feature

import (
	"errors"
	"fmt"
	"slices"

	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"golang.org/x/sys/unix"
)

// Feature is a part of the kernel that a distribution can omit.
type Feature struct {
	Name Name
	// Needs names the modules or build options that provide the feature.
	Needs string
	// Effect says what happens without it.
	Effect string
	// Required is true if the proxy cannot serve ordinary Services or Ingresses without it.
	Required bool

	usedBy Component
	// unprivileged is true if a proxy without CAP_NET_ADMIN uses the feature too.
	unprivileged bool
	// A feature has either rules or a request that the kernel must accept. xtables is an optional
	// substitute for rules.
	rules, xtables func(*nl.Batch)
	request        func() error
}

// Component is a part of a proxy that can be turned off.
type Component int

// The components that use further features.
const (
	everyProxy Component = iota
	NFTablesDataplane
	Announcement
	ReplyRouting
)

// Support says how the kernel provides a feature.
type Support int

const (
	// Unknown means that the feature has not been tested, or that the test had no result.
	Unknown Support = iota
	// Absent means that the kernel lacks the feature.
	Absent
	// Native means that the kernel has the preferred implementation.
	Native
	// XTables means that the kernel has only the iptables extension.
	XTables
)

// Test tests one feature. An error, such as EPERM, says nothing about the kernel.
func Test(c *nft.Conn, name Name) (Support, error) { return named(name).test(c) }

// ErrAbsent means that an operation needs a feature that the kernel lacks.
var ErrAbsent = errors.New("missing kernel feature")

// AbsentError wraps ErrAbsent, and names what provides the feature.
func AbsentError(name Name) error {
	return fmt.Errorf("%w: the host needs %s", ErrAbsent, named(name).Needs)
}

func named(name Name) Feature {
	features := table()
	return features[slices.IndexFunc(features, func(f Feature) bool { return f.Name == name })]
}

// Missing returns the absent features among those of a proxy with the given components. It omits those
// that the process has no permission to use. The result is valid even with an error.
func Missing(components ...Component) ([]Feature, error) {
	var c nft.Conn
	defer c.Close()
	used := slices.DeleteFunc(table(), func(f Feature) bool {
		return f.usedBy != everyProxy && !slices.Contains(components, f.usedBy)
	})

	// Each batch waits for an RCU grace period, which delays the proxy's start. Most kernels need only this one.
	var all nl.Batch
	for _, f := range used {
		if f.rules != nil {
			f.rules(&all)
		}
	}
	switch err := c.Check(&all); {
	case errors.Is(err, unix.EPERM):
		used = slices.DeleteFunc(used, func(f Feature) bool { return !f.unprivileged })
	case err == nil:
		used = slices.DeleteFunc(used, func(f Feature) bool { return f.rules != nil })
	}

	var missing []Feature
	var errs []error
	for _, f := range used {
		support, err := f.test(&c)
		if support == Absent {
			missing = append(missing, f)
		}
		if !errors.Is(err, unix.EPERM) {
			errs = append(errs, err)
		}
	}
	return missing, errors.Join(errs...)
}

// test asks the kernel to accept the feature's request or rules, without committing any rules. If the rules are
// unsupported, it tries the iptables substitute, if there is one.
func (f Feature) test(c *nft.Conn) (Support, error) {
	if f.request != nil {
		return f.result(Native, f.request())
	}

	err := check(c, f.rules)
	if isUnsupported(err) && f.xtables != nil {
		return f.result(XTables, check(c, f.xtables))
	}
	return f.result(Native, err)
}

func (f Feature) result(tested Support, err error) (Support, error) {
	switch {
	case err == nil:
		return tested, nil
	case isUnsupported(err):
		return Absent, nil
	}
	return Unknown, fmt.Errorf("testing the kernel for %s: %w", f.Needs, err)
}

func check(c *nft.Conn, rules func(*nl.Batch)) error {
	var b nl.Batch
	rules(&b)
	return c.Check(&b)
}

// isUnsupported includes EINVAL, which nfnetlink returns for a subsystem that it does not have.
func isUnsupported(err error) bool {
	unsupported := []error{unix.ENOENT, unix.EOPNOTSUPP, unix.EAFNOSUPPORT, unix.EPROTONOSUPPORT, unix.EINVAL}
	return slices.ContainsFunc(unsupported, func(errno error) bool { return errors.Is(err, errno) })
}
