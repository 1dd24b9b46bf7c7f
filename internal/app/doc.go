// Package app assembles and runs the manager, agent and proxy processes. registry.go lists the
// available data planes.
package app
