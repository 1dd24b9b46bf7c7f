// Package install tests the manifests in config/. It renders them with kustomize, applies them to
// real API servers, and runs their containers as local processes with the same arguments and RBAC
// permissions. It also checks that the alerts and the dashboard use only exported metrics.
package install
