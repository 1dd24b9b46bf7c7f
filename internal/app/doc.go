// Package app assembles and runs Fairlead's processes. It turns their flags into clients, controllers and data
// planes, and adds leader election and the metrics and health endpoints. Start at RunManager, RunAgent, RunProxy or
// RunConnector. registry.go lists the available data planes.
package app
