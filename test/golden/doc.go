// Package golden supports the tests that follow a tenant's manifests through the translation stages:
//
//	input.yaml ─▶ agent ─▶ hub.yaml, status.yaml
//	hub.yaml ─▶ translate, layer7 ─▶ envoy.yaml, nginx.conf
//
// Each stage's own package runs its part, without root, an API server or a data plane. To add a case,
// write cases/gateway-NAME/input.yaml or cases/ingress-NAME/input.yaml, run "make golden", and compare
// the new files with the specification.
//
// The files contain no keys. These strings stand for PEM data that each test process generates:
// $(certificate) and $(privateKey) are a pair, and $(ca) is the certificate that signed it.
package golden
