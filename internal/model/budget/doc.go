// Package budget estimates what Routes cost a shared HTTP data plane, and decides which of a tenant's
// Routes fit. It never merges hosts or compiles rules, because that is the cost that it guards against.
//
// There are two costs: the memory of the compiled configuration, and the time for which one request can
// occupy a worker. Both are modeled on Envoy. The results depend only on the Routes, so the manager and
// all proxies agree.
//
//	expression.go  the cost of one regular expression
//	guards.go      the cost of the guards that lb.Host.Steps adds
//	footprint.go   the cost of one Route on its own
//	tracker.go     the cost of several Routes, which inherit each other's rules
//	admission.go   which Routes fit
//	neighbors.go   what the Routes of a host change in each other, and who pays for that
//	refusal.go     what replaces a Route that does not fit
//	endpoints.go   how many targets each backend can use
//	growth.go      the bytes that a rule adds to one request and its response
package budget
