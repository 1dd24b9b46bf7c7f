package main

import (
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"slices"
	"strings"
)

const modulePath = "fairlead.dev/fairlead/"

// frameworksOf returns the folders of the test helpers that the tests in dirs import, directly or through other helpers.
func frameworksOf(repository fs.FS, dirs []string) ([]string, error) {
	var frameworks []string
	for pending := slices.Clone(dirs); len(pending) > 0; pending = pending[1:] {
		imported, err := importedFrameworks(repository, pending[0], slices.Contains(dirs, pending[0]))
		if err != nil {
			return nil, err
		}
		for _, dir := range imported {
			if !slices.Contains(frameworks, dir) {
				frameworks = append(frameworks, dir)
				pending = append(pending, dir)
			}
		}
	}
	return frameworks, nil
}

// importedFrameworks ignores build constraints, so it can return more folders than one tier needs.
func importedFrameworks(repository fs.FS, dir string, withTests bool) (imported []string, _ error) {
	files, err := fs.Glob(repository, path.Join(dir, "*.go"))
	if err != nil {
		return nil, err
	}

	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") && !withTests {
			continue
		}
		source, err := fs.ReadFile(repository, file)
		if err != nil {
			return nil, err
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), file, source, parser.ImportsOnly)
		if err != nil {
			return nil, err
		}
		for _, spec := range parsed.Imports {
			local, isLocal := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), modulePath)
			if isLocal && isFramework(local) {
				imported = append(imported, local)
			}
		}
	}
	return imported, nil
}

// isFramework reports whether a package of this repository exists only for tests, such as test/framework/lan or
// sdk/providertest.
func isFramework(dir string) bool {
	return strings.HasPrefix(dir, "test/") || strings.HasSuffix(dir, "test")
}
