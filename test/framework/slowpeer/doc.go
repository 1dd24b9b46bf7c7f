// Package slowpeer plays clients and backends that are distant, or that stop reading, and measures the memory
// that they make a proxy hold. Tests and benchmarks use it in a network namespace of their own. All of its
// traffic is bounded.
package slowpeer
