// Package ingress syncs Ingresses to Routes in the hub.
//
// Each Ingress owns one Route and the TargetGroups of its Pod backends. Ingresses share three kinds
// of object: a LoadBalancer per class, a RouteCertificate per Secret, and a companion NodePort
// Service per backend port. Any Ingress that needs such an object writes it. The collector deletes
// the shared objects in the hub, and a companion is deleted by its last owner.
package ingress
