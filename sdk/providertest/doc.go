// Package providertest is the conformance suite for providers. It runs the provider's controller
// against an API server, acts as the Fairlead manager and as the user, and checks the results with
// the provider's Describe method. The suite injects faults itself, so providers need no test hooks.
//
//	func TestFoo(t *testing.T) {
//		providertest.Suite{Config: cfg, Options: foo.Options(cloud), New: …, Targets: …}.Run(t)
//	}
package providertest
