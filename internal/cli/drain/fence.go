package drain

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// CheckUnreachable is the safety check before fencing. It fails if one of the named proxies may be connected and in
// service, because fencing would stop its traffic. Users copy the names from messages, and a proxy may have returned
// since.
func CheckUnreachable(ctx context.Context, read ProxyReader, names []string) error {
	o, err := read(ctx)
	if err != nil {
		return err
	}
	if o.IsForbidden("proxies") || o.IsForbidden("leases") {
		return errors.New("no permission to read Proxies and their Leases; ask the hub administrator to run this command")
	}

	for _, name := range names {
		p := o.Proxy(name)
		if p == nil {
			return fmt.Errorf("there is no Proxy %s; list proxies with kubectl get proxies", name)
		}
		if v := inspect.ProxyView(o, p); v.Live && !v.OutOfService {
			return fmt.Errorf("proxy %s is connected to the hub, and fencing would stop its traffic; drain it instead, or use --force", name)
		}
	}
	return nil
}

// SetFence sets spec.fenced of a Proxy, or removes it if fence is nil.
func SetFence(ctx context.Context, h *inspect.Hub, name string, fence *v1alpha1.Fence) error {
	patch, err := json.Marshal(map[string]any{"spec": map[string]any{"fenced": fence}})
	if err != nil {
		return err
	}
	p := &v1alpha1.Proxy{}
	p.Name = name
	return h.Client.Patch(ctx, p, client.RawPatch(types.MergePatchType, patch))
}
