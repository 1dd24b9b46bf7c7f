// Package connector embeds the connectors' manifests, which "fairlead join --tunnel" installs.
package connector

import (
	_ "embed"

	appsv1 "k8s.io/api/apps/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"
)

//go:embed connector.yaml
var manifest []byte

//go:embed budget.yaml
var budgetManifest []byte

// StatefulSet returns the StatefulSet in connector.yaml.
func StatefulSet() (*appsv1.StatefulSet, error) {
	s := &appsv1.StatefulSet{}
	return s, yaml.UnmarshalStrict(manifest, s)
}

// Budget returns the PodDisruptionBudget in budget.yaml.
func Budget() (*unstructured.Unstructured, error) {
	b := &unstructured.Unstructured{}
	return b, yaml.Unmarshal(budgetManifest, b)
}
