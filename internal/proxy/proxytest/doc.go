// Package proxytest builds hub objects for the tests of the proxy's packages.
package proxytest
