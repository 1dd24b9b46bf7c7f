package webhook

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"fairlead.dev/fairlead/sdk/provider"
)

// Handler serves the webhook API using p. It decodes each request's spec into the empty object that
// newObject returns. If newObject is nil, so is Ref.Object. The caller is responsible for
// authentication.
func Handler(p provider.Provider, newObject func() provider.Object) http.Handler {
	h := &handler{p, newObject}
	mux := http.NewServeMux()
	for name, f := range map[string]func(context.Context, provider.Ref, request) (response, error){
		"describe": h.describe, "ensure": h.ensure, "targets": h.setTargets, "delete": h.delete,
	} {
		mux.HandleFunc("POST /"+name, func(w http.ResponseWriter, r *http.Request) { h.serve(w, r, f) })
	}
	return mux
}

type handler struct {
	provider.Provider
	newObject func() provider.Object
}

func (h *handler) describe(ctx context.Context, ref provider.Ref, _ request) (response, error) {
	s, err := h.Describe(ctx, ref)
	return response{State: &s}, err
}

func (h *handler) ensure(ctx context.Context, ref provider.Ref, r request) (response, error) {
	if r.Desired == nil {
		return response{}, provider.Terminal("the webhook request has no \"desired\" field")
	}
	w := *r.Desired
	w.Ref = ref
	s, err := h.Ensure(ctx, w)
	return response{State: &s}, err
}

func (h *handler) setTargets(ctx context.Context, ref provider.Ref, r request) (response, error) {
	return response{}, h.SetTargets(ctx, ref, r.Targets)
}

func (h *handler) delete(ctx context.Context, ref provider.Ref, _ request) (response, error) {
	return response{}, h.Delete(ctx, ref)
}

// serve answers one HTTP request of the webhook API by calling f, a method of the wrapped Provider. It encodes
// ErrNotFound and terminal errors so that the Client in the controller can restore them.
func (h *handler) serve(w http.ResponseWriter, r *http.Request, f func(context.Context, provider.Ref, request) (response, error)) {
	a, err := h.dispatch(r.Context(), http.MaxBytesReader(w, r.Body, maxBody), f)
	status := http.StatusOK
	if err != nil {
		status = http.StatusInternalServerError
		a = response{Error: &failure{kindFailed, err.Error()}}
		switch {
		case errors.Is(err, provider.ErrNotFound):
			status, a.Error.Kind = http.StatusNotFound, kindNotFound
		case provider.IsTerminal(err):
			status, a.Error.Kind = http.StatusUnprocessableEntity, kindRejected
		}
	}
	text, err := json.Marshal(a)
	if err != nil {
		http.Error(w, "encoding the response: "+err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(text) // A write fails only if the client disconnected.
}

// dispatch decodes a webhook request, rebuilds the provider.Ref that the controller passed to its Client, and
// calls f with it. Ref.Object has only its spec. A malformed request is a terminal error.
func (h *handler) dispatch(ctx context.Context, body io.Reader, f func(context.Context, provider.Ref, request) (response, error)) (response, error) {
	var r request
	if err := json.NewDecoder(body).Decode(&r); err != nil {
		return response{}, provider.Terminal("reading the request: %w", err)
	}
	ref := provider.Ref{ID: r.ID, Owner: r.Owner}
	if ref.Owner == "" {
		return response{}, provider.Terminal("the webhook request has no \"owner\" field")
	}
	if h.newObject != nil {
		ref.Object = h.newObject()
		text, err := json.Marshal(map[string]any{"spec": r.Spec})
		if err != nil {
			return response{}, fmt.Errorf("encoding the \"spec\" field of the webhook request: %w", err)
		}
		if err := json.Unmarshal(text, ref.Object); err != nil {
			return response{}, provider.Terminal("decoding the \"spec\" field of the webhook request: %w", err)
		}
	}
	return f(ctx, ref, r)
}
