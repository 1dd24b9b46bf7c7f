// Package version reports the version of this build, and decides which versions work together.
package version

import "runtime/debug"

// release is set by the linker in "make release".
var release string

// String returns the release or module version if it is known, otherwise "devel-" and the commit,
// or just "devel".
func String() string {
	if release != "" {
		return release
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "devel"
	}
	if v := info.Main.Version; v != "" && v != "(devel)" {
		return v
	}
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" && len(s.Value) >= 12 {
			return "devel-" + s.Value[:12]
		}
	}
	return "devel"
}
