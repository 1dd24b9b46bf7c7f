package gatewaygraph

import (
	"fmt"
	"strings"

	policyv1 "fairlead.dev/fairlead/api/gateway/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/skew"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// These are the lists whose entries are refused one by one if they have an unknown field.
const (
	listenersPath = "spec.listeners"
	rulesPath     = "spec.rules"
)

// removeUnknown is the remedy for an unknown field, whose removal could open a route to everyone.
const removeUnknown = "remove it, but first replace it with a RoutePolicy if it restricts access"

// checkReadable returns a problem if the agent could not decode a field of o, because it is unknown or has an
// unusable value. The field may be a restriction, so such an object stays in the graph and refuses its traffic.
// The caller must also call checkEntryKnown for each listener, and for each rule of an HTTPRoute or GRPCRoute.
func checkReadable[Reason ~string](reason Reason, kind string, o Object) *diagnostic.Problem {
	if field := skew.UnreadableField(o); field != "" {
		return diagnostic.Problemf(reason, "the value of %s in %s %s is out of range or has the wrong type; correct it", field, kind, o.GetName())
	}

	hasHTTPRules := kind == KindHTTPRoute || kind == KindGRPCRoute
	for _, field := range skew.UnknownFields(o) {
		isInEntry := strings.HasPrefix(field, listenersPath+"[") || hasHTTPRules && strings.HasPrefix(field, rulesPath+"[")
		if !isInEntry {
			return diagnostic.Problemf(reason, "the field %s of %s %s is unknown to Fairlead; %s", field, kind, o.GetName(), removeUnknown)
		}
	}
	return nil
}

// checkEntryKnown returns an error if the listener or rule with that index has an unknown field.
func checkEntryKnown(o Object, listPath string, index int) error {
	prefix := fmt.Sprintf("%s[%d].", listPath, index)
	for _, path := range skew.UnknownFields(o) {
		if field, found := strings.CutPrefix(path, prefix); found {
			return fmt.Errorf("the field %s is unknown to Fairlead; %s", field, removeUnknown)
		}
	}
	return nil
}

// checkNoFilters returns an error if a listener has filters. Fairlead does not implement them, and they may
// require a login.
func checkNoFilters(spec gwv1.Listener) error {
	if spec.Filters == nil || len(spec.Filters.Requests) == 0 {
		return nil
	}
	return fmt.Errorf("the field filters is not supported; %s", removeUnknown)
}

// checkDefaultRoutability returns a problem if a Gateway limits from where an address can be reached. Only the
// class decides that, so serving the Gateway could expose it to clients that its owner has excluded.
func checkDefaultRoutability(o *gwv1.Gateway) *diagnostic.Problem {
	for i, address := range o.Spec.Addresses {
		if address.Routability != gwv1.GatewayAddressRoutabilityDefault {
			return diagnostic.Problemf(gwv1.GatewayReasonInvalid,
				"spec.addresses[%d].routability is not supported; remove it, and use a GatewayClass with private addresses", i)
		}
	}
	return nil
}

// checkPolicyKnown returns an error if a RoutePolicy has a field of a newer version of Fairlead.
func checkPolicyKnown(p *policyv1.RoutePolicy) error {
	if setting := skew.UnknownOf(p).Setting(); setting != "" {
		return fmt.Errorf("the agent's version lacks the setting %s; ask the cluster's administrator to upgrade the agent", setting)
	}
	return nil
}

// CheckGrantReadable returns a problem if a ReferenceGrant allows nothing.
func CheckGrantReadable(grant *gwv1.ReferenceGrant) *diagnostic.Problem {
	return checkReadable(gwv1.RouteReasonUnsupportedValue, KindReferenceGrant, grant)
}
