// Package kube holds helpers that controllers share: status patches, finalizers, events and
// access to work queues.
//
// Start at PatchStatus, which also maintains the status fields that GitOps tools read.
package kube
