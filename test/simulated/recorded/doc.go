// Package recorded replays requests that were recorded with the real ingress-nginx, and compares Fairlead's answers.
//
// Each case of the recording has a few generated Ingresses and about twenty requests. The test runs "migrate check"
// for each case, creates the class that the check writes, and lets the agent's source for Ingresses translate all
// cases. The proxy's model and a real Envoy then serve the result. Only the two API servers are fakes.
//
// An answer may differ only as a row of ingressnginx.Differences says. Unless that row is harmless, the check must
// also have named it for the case. exceptions_test.go recognizes the rows.
//
// testdata holds the answers of ingress-nginx 1.15.1, whose ConfigMap only allowed snippets and any path. Set
// FAIRLEAD_RECORDING to the path of another file to replay that. recording_test.go describes the format.
package recorded
