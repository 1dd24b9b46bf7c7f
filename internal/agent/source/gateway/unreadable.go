package gateway

import (
	"fairlead.dev/fairlead/internal/kube/gatewayapi"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// checkReadable returns a problem if the client had to remove a field from o. Such an object stays in the
// model and refuses its traffic, which might otherwise reach a backend without its restrictions.
func checkReadable[Reason ~string](reason Reason, kind string, o client.Object) *diagnostic.Problem {
	field := gatewayapi.UnreadableField(o)
	if field == "" {
		return nil
	}
	return problemf(reason, "the value of %s in %s %s is out of range or has the wrong type; correct it", field, kind, o.GetName())
}

// checkGrantReadable returns a problem if a ReferenceGrant allows nothing.
func checkGrantReadable(grant *gwv1.ReferenceGrant) *diagnostic.Problem {
	return checkReadable(gwv1.RouteReasonUnsupportedValue, kindGrant, grant)
}

// reportUnreadableGrants emits events, because a ReferenceGrant has no status.
func (p *pass) reportUnreadableGrants() {
	for _, o := range affectedAmong(p.model, p.model.configuration) {
		if grant, ok := o.(*gwv1.ReferenceGrant); ok {
			p.emitNewWarning(kindGrant, grant, nil, checkGrantReadable(grant))
		}
	}
}
