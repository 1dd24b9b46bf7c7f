// Package soak finds faults without being told where to look. It runs the real programs under constant traffic,
// applies random changes and faults, and checks the rules of docs/concepts/health.md. Run it with
//
//	make soak SEED=7 DURATION=10m
//
// A seed determines the Topology and the Rounds. The hosts are network namespaces, and the Pods are listeners in
// the test's process. The external load balancer is an imitation; see test/framework/lan.
//
// To turn a failure into a deterministic test, add its topology and round to the table in regression_test.go.
package soak
