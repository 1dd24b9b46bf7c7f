// Package faults injects faults into a fleet of real processes and checks the effect on traffic.
//
// Each subtest is one fault scenario. No request may fail unless the scenario allows it. Scenarios
// share a fleet, so all but the last must restore its state. The hub outage, the restores and the
// restarts also run while Envoy serves an HTTPS Ingress with a password.
//
// If the machine is too busy to reach the required request rate, the measurement is inconclusive
// and the scenario is repeated, at most twice.
//
// Long faults are shortened by default. Set FAIRLEAD_FAULTS=full for a ten-minute hub outage and
// five minutes of random crashes.
package faults
