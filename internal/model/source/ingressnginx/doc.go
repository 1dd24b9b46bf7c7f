// Package ingressnginx translates an Ingress to the virtual hosts of a Route, with the meaning that
// ingress-nginx gives to its paths, annotations, snippets and variables. It reads no cluster.
//
// A controller uses it in three steps:
//
//  1. [NeedsOf] returns the Secrets, Services and servers that the annotations name. The controller
//     looks them up, and records the results in a [Prepared].
//  2. [Translate] converts an [Input], which also has the certificates and the state of the hosts.
//  3. The controller resolves the Services of the [Result], and calls [KeepBackends].
//
// [PreviewIngress] translates without the lookups. Functions such as [SecretsOf] and [ListedHosts]
// answer one question about an Ingress, for indexes and watches.
//
// # Files
//
// annotations.go turns the annotations into settings, with one annotation_*.go per feature. The
// snippet_*.go files interpret nginx directives. merge.go decides what all Ingresses of a host have in
// common, and paths.go how their paths match. hosts.go assigns the paths and certificates to virtual hosts, and
// translate.go converts the paths to rules. differences.go lists where the result deliberately differs.
// denial.go replaces the restricted rules that the
// Route cannot hold. The class*.go files apply the defaults, exemptions and locks of the IngressClass.
//
// # Adding an annotation
//
//  1. Classify it in annotationtable.go, which also generates the reference.
//  2. Parse it in the annotation_*.go of its feature, and name that method in its row. If another
//     feature depends on it, call it from parseInClass instead. Put what all rules share into settings.rule,
//     so that canaries and redirects inherit it, and what all backends share into settings.backend.
//  3. If it names another object, add that to Needs, Prepared and references.go, and read it in a step
//     of prepare in package ingress.
//  4. Add a case to test/golden/cases.
package ingressnginx
