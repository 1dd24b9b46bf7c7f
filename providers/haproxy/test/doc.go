// Package test runs the HAProxy provider against a real HAProxy and a real API server.
package test
