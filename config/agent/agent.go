// Package agent embeds the agent's Deployment, which "fairlead join" installs.
package agent

import (
	_ "embed"

	appsv1 "k8s.io/api/apps/v1"
	"sigs.k8s.io/yaml"
)

//go:embed agent.yaml
var manifest []byte

// Deployment returns the Deployment in agent.yaml.
func Deployment() (*appsv1.Deployment, error) {
	d := &appsv1.Deployment{}
	return d, yaml.UnmarshalStrict(manifest, d)
}
