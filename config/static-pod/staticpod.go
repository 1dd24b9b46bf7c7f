// Package staticpod embeds the proxy's static Pod, which "fairlead proxy join" installs.
package staticpod

import (
	_ "embed"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

//go:embed proxy.yaml
var manifest []byte

// Proxy returns the Pod in proxy.yaml.
func Proxy() (*corev1.Pod, error) {
	pod := &corev1.Pod{}
	return pod, yaml.UnmarshalStrict(manifest, pod)
}
