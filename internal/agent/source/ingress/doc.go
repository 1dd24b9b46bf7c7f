// Package ingress syncs Ingresses to Routes in the hub.
//
// Each Ingress owns one Route and the TargetGroups of its Pod backends. Ingresses share three kinds
// of object: a LoadBalancer per class, a RouteCertificate per Secret, and a companion NodePort
// Service per backend port. Any Ingress that needs such an object writes it. The collector deletes
// the shared objects in the hub, and a companion is deleted by its last owner.
//
// A reconcile takes these steps:
//
//	class.go         selects the class, and with it the address
//	annotations.go   parses the ingress-nginx annotations, with one annotation_*.go per feature
//	claims.go        finds the namespace that owns each host
//	ownership.go     decides which hosts the Ingress may use
//	hosts.go         assigns the paths and certificates to virtual hosts
//	translate.go     converts the paths to rules
//	denial.go        replaces the restricted rules that the Route cannot hold
//	backends.go      resolves Services to node ports or Pods
//	status.go        publishes the addresses and emits events
//
// desired.go calls them. To support an annotation, add its file, call that from parseAnnotations, and
// add a case to test/golden/cases.
package ingress
