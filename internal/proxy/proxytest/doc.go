// Package proxytest builds hub objects for the tests of the proxy's packages. The objects fit together: they
// use the class and proxy pool "edge", and a LoadBalancer selects the TargetGroup of its namespace. Start
// with LoadBalancer.
package proxytest
