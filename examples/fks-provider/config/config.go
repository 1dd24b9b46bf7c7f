// Package config embeds the generated CRDs and the RBAC manifests of fks-provider.
package config

import "embed"

// Manifests holds the provider's CRDs and RBAC manifests.
//
//go:embed *.yaml
var Manifests embed.FS
