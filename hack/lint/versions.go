package main

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// sharedDependencies lists, for each nested go.mod, the dependencies (by path prefix; nil means
// all) that must have the same version as in the main module, so that they are compiled only once.
// MetalLB and Cluster API need older Kubernetes libraries, so they share only baseDependencies.
var sharedDependencies = map[string][]string{
	"api/go.mod":                         nil,
	"bootstrap/go.mod":                   nil,
	"hack/thirdparty/conformance/go.mod": nil,
	"test/framework/kube/go.mod":         nil,
	"hack/thirdparty/addons/go.mod":      nil,
	"hack/thirdparty/metallb/go.mod":     baseDependencies,
	"hack/thirdparty/kine/go.mod":        baseDependencies,
	"hack/thirdparty/capi/go.mod":        baseDependencies,
	"hack/thirdparty/clusterctl/go.mod":  baseDependencies,
	"providers/aws/go.mod":               nil,
	"test/real/capi/go.mod":              append([]string{"k8s.io", "sigs.k8s.io/controller-runtime"}, baseDependencies...),
}

// baseDependencies are the shared modules that do not depend on Kubernetes.
var baseDependencies = []string{"golang.org/x/crypto", "golang.org/x/net", "golang.org/x/sync", "golang.org/x/sys", "golang.org/x/text", "google.golang.org/protobuf", "github.com/prometheus"}

func checkVersions(out io.Writer) error {
	ours, err := requiredBy("go.mod")
	if err != nil {
		return err
	}
	found := 0
	for _, file := range slices.Sorted(maps.Keys(sharedDependencies)) {
		theirs, err := requiredBy(file)
		if err != nil {
			return err
		}
		if prefixes := sharedDependencies[file]; prefixes != nil {
			maps.DeleteFunc(theirs, func(path, _ string) bool {
				return !slices.ContainsFunc(prefixes, func(h string) bool { return strings.HasPrefix(path+"/", h+"/") })
			})
		}
		for _, msg := range mismatches(ours, theirs, file) {
			fmt.Fprintln(out, msg)
			found++
		}
	}
	if found > 0 {
		return fmt.Errorf("%d dependency versions differ between go.mod files", found)
	}
	return nil
}

// versions maps module paths to their required versions.
type versions map[string]string

func requiredBy(file string) (versions, error) {
	cmd := exec.Command("go", "mod", "edit", "-json", file)
	cmd.Stderr = os.Stderr
	b, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("reading %s: %w", file, err)
	}
	var mod struct {
		Require []struct{ Path, Version string }
	}
	if err := json.Unmarshal(b, &mod); err != nil {
		return nil, fmt.Errorf("reading %s: %w", file, err)
	}
	out := versions{}
	for _, r := range mod.Require {
		out[r.Path] = r.Version
	}
	return out, nil
}

// mismatches returns a message for each module whose version differs between the two sets of
// requirements. The parameter file names the go.mod of the second set.
func mismatches(ours, theirs versions, file string) []string {
	var out []string
	for _, path := range slices.Sorted(maps.Keys(ours)) {
		if v, both := theirs[path]; both && v != ours[path] {
			out = append(out, fmt.Sprintf("%s is %s in go.mod and %s in %s: require the same version, "+
				"or the module and its importers are compiled twice", path, ours[path], v, file))
		}
	}
	return out
}
