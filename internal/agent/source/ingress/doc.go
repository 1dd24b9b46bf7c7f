// Package ingress syncs Ingresses to Routes in the hub, so that a tenant needs no ingress controller of its
// own. Start reading at builder.build in desired.go.
//
// Each Ingress owns one Route and the TargetGroups of its Pod backends. Ingresses share three kinds
// of object: a LoadBalancer per class, a RouteCertificate per Secret, and a companion NodePort
// Service per backend port. Any Ingress that needs such an object writes it. The collector deletes
// the shared objects in the hub, and a companion is deleted by its last owner.
//
// As in ingress-nginx, a canary is an Ingress that takes some of the requests of another, its main Ingress.
//
// # Stages
//
// desired.go runs these stages for each reconcile.
//
// IngressClass: ingressclass.go adds the default annotations, from the parameters that parameters.go reads.
//
// Place: class.go selects the class, and with it the address. claims.go finds the namespace that owns
// each host, and ownership.go decides which hosts the Ingress may use. handover.go keeps a host closed while
// several Ingresses gain or lose it.
//
// Host-wide settings: TLS, regular expressions and client certificates apply to a whole host.
// hostsettings.go reads what the other Ingresses of a host contribute.
//
// Prepare: prepare.go reads the Secrets, ConfigMaps and Services that the annotations refer to, and
// externalhosts.go resolves the hosts that they name. An unusable object rejects the Ingress if it would
// otherwise lose a protection.
//
// Translate: package ingressnginx converts the Ingress and its annotations to virtual hosts.
//
// Desired objects: backends.go resolves Services to node ports or Pods, and desired.go assembles the
// Route and its dependencies. takeover.go can delay a new Route until its node ports are open, and
// nodeports.go keeps requests from closed ones.
// After the writes, status.go publishes the addresses and emits events.
package ingress
