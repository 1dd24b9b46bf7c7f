package webhook

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"fairlead.dev/fairlead/sdk/provider"
)

// maxBody is the maximum size of a request or response body, in bytes.
const maxBody = 8 << 20

// Values of error.kind in a response.
const (
	kindNotFound = "NotFound"
	kindRejected = "Rejected"
	kindFailed   = "Failed"
)

type request struct {
	ID      string            `json:"id,omitempty"`
	Owner   string            `json:"owner"`
	Spec    json.RawMessage   `json:"spec,omitempty"`
	Desired *provider.Desired `json:"desired,omitempty"`
	Targets []provider.Target `json:"targets,omitempty"`
}

type response struct {
	State *provider.State `json:"state,omitempty"`
	Error *failure        `json:"error,omitempty"`
}

type failure struct {
	Kind    string `json:"kind"`
	Message string `json:"message"`
}

// Options configures a Client.
type Options struct {
	// URL is the base URL of the webhook, such as https://appliance.example/fairlead.
	URL string
	// HTTP is an optional client, for example with custom TLS settings. Redirects are never followed.
	HTTP *http.Client
	// Token, if not nil, is called before each request to get a bearer token.
	Token func() (string, error)
}

// Client is a provider.Provider that forwards calls to a webhook. It is safe for concurrent use.
type Client struct {
	base  *url.URL
	http  http.Client
	token func() (string, error)
}

var _ provider.Provider = (*Client)(nil)

// New returns a Client, or an error if the URL is invalid.
func New(o Options) (*Client, error) {
	u, err := url.Parse(o.URL)
	if err != nil {
		return nil, fmt.Errorf("webhook.Options: URL: %w", err)
	}
	if u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return nil, fmt.Errorf("webhook.Options: URL: %q must be an http or https URL with a host, such as https://appliance.example/fairlead", o.URL)
	}
	c := &Client{base: u, token: o.Token}
	if o.HTTP != nil {
		c.http = *o.HTTP
	}
	c.http.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return c, nil
}

// Describe returns the state of a load balancer.
func (c *Client) Describe(ctx context.Context, ref provider.Ref) (provider.State, error) {
	return c.callForState(ctx, "describe", ref, request{})
}

// Ensure creates or updates a load balancer.
func (c *Client) Ensure(ctx context.Context, w provider.Desired) (provider.State, error) {
	return c.callForState(ctx, "ensure", w.Ref, request{Desired: &w})
}

// SetTargets replaces the targets of a load balancer.
func (c *Client) SetTargets(ctx context.Context, ref provider.Ref, targets []provider.Target) error {
	_, err := c.call(ctx, "targets", ref, request{Targets: targets})
	return err
}

// Delete starts or continues the deletion of a load balancer.
func (c *Client) Delete(ctx context.Context, ref provider.Ref) error {
	_, err := c.call(ctx, "delete", ref, request{})
	return err
}

// callForState sends a request whose response must include a state.
func (c *Client) callForState(ctx context.Context, name string, ref provider.Ref, r request) (provider.State, error) {
	a, err := c.call(ctx, name, ref, r)
	if err != nil {
		return provider.State{}, err
	}
	if a.State == nil {
		return provider.State{}, fmt.Errorf("webhook %s: the response has no state", name)
	}
	return *a.State, nil
}

func (c *Client) call(ctx context.Context, name string, ref provider.Ref, r request) (response, error) {
	a, err := c.exchange(ctx, name, ref, r)
	if err != nil {
		return response{}, fmt.Errorf("webhook %s: %w", name, err)
	}
	return a, nil
}

// exchange forwards one Provider call to the webhook server, as a POST to the path name. Of ref, it sends only
// the ID, the owner and the object's spec.
func (c *Client) exchange(ctx context.Context, name string, ref provider.Ref, r request) (response, error) {
	r.ID, r.Owner = ref.ID, ref.Owner
	var err error
	if r.Spec, err = specOf(ref.Object); err != nil {
		return response{}, err
	}
	body, err := json.Marshal(r)
	if err != nil {
		return response{}, fmt.Errorf("encoding the request: %w", err)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.base.JoinPath(name).String(), bytes.NewReader(body))
	if err != nil {
		return response{}, err
	}
	req.Header.Set("Content-Type", "application/json")
	if c.token != nil {
		token, err := c.token()
		if err != nil {
			return response{}, fmt.Errorf("getting the token: %w", err)
		}
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return response{}, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxBody+1))
	if err != nil {
		return response{}, fmt.Errorf("reading the response: %w", err)
	}
	if len(text) > maxBody {
		return response{}, fmt.Errorf("the response exceeds %d bytes", maxBody)
	}
	return parseResponse(resp, text)
}

// parseResponse decodes a webhook server's response and converts failures to the errors of package provider.
// Only a JSON error counts as ErrNotFound or as terminal, so that a plain 404 from a wrong URL is not taken
// for a deleted load balancer.
func parseResponse(resp *http.Response, text []byte) (response, error) {
	var a response
	err := json.Unmarshal(text, &a)
	switch {
	case resp.StatusCode != http.StatusOK && (err != nil || a.Error == nil):
		return response{}, fmt.Errorf("unexpected status %s without a JSON error in the body", resp.Status)
	case err != nil:
		return response{}, fmt.Errorf("reading the response: %w", err)
	case resp.StatusCode == http.StatusOK && a.Error == nil:
		return a, nil
	case resp.StatusCode == http.StatusOK:
		return response{}, fmt.Errorf("the response has status %s but contains an error: %s", resp.Status, a.Error.Message)
	case a.Error.Kind == kindNotFound:
		return response{}, fmt.Errorf("%s: %w", a.Error.Message, provider.ErrNotFound)
	case a.Error.Kind == kindRejected:
		return response{}, provider.Terminal("%s", a.Error.Message)
	}
	return response{}, errors.New(a.Error.Message)
}

// specOf returns the spec of o as JSON, or nil if o is nil.
func specOf(o provider.Object) (json.RawMessage, error) {
	if o == nil {
		return nil, nil
	}
	text, err := json.Marshal(o)
	if err != nil {
		return nil, fmt.Errorf("encoding the provider object: %w", err)
	}
	var parts struct {
		Spec json.RawMessage `json:"spec"`
	}
	if err := json.Unmarshal(text, &parts); err != nil {
		return nil, fmt.Errorf("extracting the spec from the provider object: %w", err)
	}
	return parts.Spec, nil
}
