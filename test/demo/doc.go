// Package demo tests the demo with real API servers, processes and traffic.
package demo
