// Package e2e tests the demo with real API servers, processes and traffic.
package e2e
