package main

import (
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
)

// A template calls methods by name, so the linker must keep all exported methods of all libraries.
func TestBinaryExecutesNoTemplates(t *testing.T) {
	binary := read(t, kubetest.Build(t, "cmd/fairlead"))
	if strings.Contains(binary, "text/template.(*state).evalField") {
		t.Error("fairlead executes a template, which makes it much larger; find the caller with go build -ldflags=-dumpdep")
	}
}
