// Command crdgen generates deep copy functions, CRDs and the API reference from the API types. It
// runs the controller-gen version pinned in hack/tools and adds the validation that markers cannot
// express. It also turns the comments of condition reasons into a reference page and into the
// advice that "fairlead explain" prints.
//
// With -check, it writes nothing and fails if a generated file is out of date.
package main

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

const (
	controllerGen = "sigs.k8s.io/controller-tools/cmd/controller-gen"
	crdDir        = "config/crd"
	tenantCRDDir  = "config/crd/tenant"
)

// tenantGroups lists the API groups whose CRDs are installed in tenant clusters.
var tenantGroups = []string{"gateway.fairlead.dev", "ingress.fairlead.dev"}

func main() {
	check := flag.Bool("check", false, "write nothing; fail if a generated file is stale")
	flag.Parse()
	if err := run(*check); err != nil {
		fmt.Fprintln(os.Stderr, "crdgen:", err)
		os.Exit(1)
	}
}

func run(check bool) error {
	if _, err := os.Stat("hack/crdgen"); err != nil {
		return fmt.Errorf("must run in the repository root: %w", err)
	}
	tmp, err := os.MkdirTemp("", "crdgen")
	if err != nil {
		return err
	}
	defer os.RemoveAll(tmp)
	want, err := generate(tmp)
	if err != nil {
		return err
	}
	if !check {
		return write(want)
	}
	if stale := staleFiles(want); len(stale) > 0 {
		return fmt.Errorf("generated files are out of date: %s; run make generate", strings.Join(stale, ", "))
	}
	return nil
}

// generate returns the content of each generated file, by path.
func generate(tmp string) (map[string][]byte, error) {
	tool := filepath.Join(tmp, "controller-gen")
	if err := command("go", "build", "-C", "hack/tools", "-o", tool, controllerGen); err != nil {
		return nil, err
	}
	files := map[string][]byte{}
	packages, err := filepath.Glob("api/*/*/doc.go")
	if err != nil {
		return nil, err
	}
	packages = append(packages, "sdk/contract/doc.go", "examples/foo-provider/api/doc.go",
		"examples/fks-provider/api/infrastructure/doc.go", "examples/fks-provider/api/controlplane/doc.go", "providers/aws/api/doc.go",
		"providers/haproxy/api/doc.go")
	for _, doc := range packages {
		dir := filepath.Dir(doc)
		out := filepath.Join(tmp, dir)
		if err := command(tool, "object", "paths=./"+dir, "output:object:dir="+out); err != nil {
			return nil, err
		}
		if err := collect(files, out, dir); err != nil {
			return nil, err
		}
	}
	for i, from := range []struct{ paths, dir string }{
		{"./api/...", crdDir}, {"./examples/foo-provider/api", "examples/foo-provider/config"}, {"./examples/fks-provider/api/...", "examples/fks-provider/config"},
		{"./providers/aws/api", "providers/aws/config"},
		{"./providers/haproxy/api", "providers/haproxy/config"},
	} {
		raw := filepath.Join(tmp, fmt.Sprint("crd", i))
		if err := command(tool, "crd:crdVersions=v1", "paths="+from.paths, "output:crd:dir="+raw); err != nil {
			return nil, err
		}
		crds := map[string][]byte{}
		if err := collect(crds, raw, from.dir); err != nil {
			return nil, err
		}
		for path, b := range crds {
			name := filepath.Base(path)
			if group, _, _ := strings.Cut(name, "_"); slices.Contains(tenantGroups, group) {
				path = filepath.Join(tenantCRDDir, name)
			}
			if files[path], err = patch(b); err != nil {
				return nil, fmt.Errorf("patching %s: %w", path, err)
			}
		}
	}
	if err := generateReasons(files); err != nil {
		return nil, fmt.Errorf("generating condition reasons: %w", err)
	}
	if err := generateAPIReference(files); err != nil {
		return nil, fmt.Errorf("generating the API reference: %w", err)
	}
	return files, nil
}

func command(name string, args ...string) error {
	cmd := exec.Command(name, args...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("running %s %s: %w\n%s", name, strings.Join(args, " "), err, out)
	}
	return nil
}

// collect reads the files in the source directory and stores the content of each in the map, under
// the key dir/FILENAME.
func collect(into map[string][]byte, from, dir string) error {
	entries, err := os.ReadDir(from)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if into[filepath.Join(dir, e.Name())], err = os.ReadFile(filepath.Join(from, e.Name())); err != nil {
			return err
		}
	}
	return nil
}

func write(files map[string][]byte) error {
	for _, path := range extraCRDs(files) {
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	for path, b := range files {
		if old, err := os.ReadFile(path); err == nil && bytes.Equal(old, b) {
			continue
		}
		if err := os.WriteFile(path, b, 0o644); err != nil {
			return err
		}
		fmt.Println("wrote", path)
	}
	return nil
}

func staleFiles(files map[string][]byte) []string {
	stale := extraCRDs(files)
	for _, path := range slices.Sorted(maps.Keys(files)) {
		got, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) || !bytes.Equal(got, files[path]) {
			stale = append(stale, path)
		}
	}
	return stale
}

// extraCRDs returns the CRD files of kinds that no longer exist.
func extraCRDs(files map[string][]byte) []string {
	present, _ := filepath.Glob(crdDir + "/*.yaml") // fails only on a malformed pattern
	tenant, _ := filepath.Glob(tenantCRDDir + "/*_*.yaml")
	return slices.DeleteFunc(append(present, tenant...), func(p string) bool { _, ok := files[p]; return ok })
}
