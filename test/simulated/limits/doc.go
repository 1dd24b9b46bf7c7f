// Package limits tests Fairlead with hostile or noisy tenants, an unreliable API server and a full
// disk. The tests run the fairlead binary against a real API server.
package limits
