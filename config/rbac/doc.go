// Package rbac embeds and installs Fairlead's RBAC manifests. Each subdirectory can also be applied
// with kubectl apply -k. docs/reference/rbac.md explains how to create credentials.
package rbac
