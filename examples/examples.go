// Package examples embeds the example manifests for the demo and tests.
package examples

import "embed"

// Manifests contains the YAML files in this directory, without subdirectories.
//
//go:embed *.yaml
var Manifests embed.FS
