// Package dataplanetest is the conformance suite for data planes. It runs user-visible scenarios
// with real sockets and generates the feature table in the documentation from the results.
//
// Each scenario gets its own network namespaces for a client, a load balancer host and targets that
// reply with their names. If the data plane's Check method reports a required feature as
// unsupported, the suite verifies that other load balancers still work. Otherwise it runs the
// scenario.
//
// The data plane and a health checker run in a child process, so that scenarios can kill and
// restart them. The child is the test binary itself (see Main) and is controlled over RPC.
package dataplanetest
