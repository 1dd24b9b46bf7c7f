// Package kube holds helpers that controllers share: status patches, finalizers, events and
// access to work queues.
package kube
