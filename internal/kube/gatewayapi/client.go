package gatewayapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/apiutil"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

const (
	groupPath   = "/apis/" + gwv1.GroupName + "/"
	currentPath = groupPath + currentVersion + "/"
)

// NewClient is like client.New, but the client can use the v1 Go types of Gateway API even in a cluster whose CRDs
// serve only older versions. See WithConversion.
func NewClient(cfg *rest.Config, options client.Options) (client.Client, error) {
	cfg = WithConversion(cfg)
	cfg.UserAgent = cmp.Or(cfg.UserAgent, rest.DefaultKubernetesUserAgent())
	httpClient, err := rest.HTTPClientFor(cfg)
	if err != nil {
		return nil, err
	}
	served, err := apiutil.NewDynamicRESTMapper(cfg, httpClient)
	if err != nil {
		return nil, err
	}

	options.HTTPClient = httpClient
	options.Mapper = mapper{served}
	return client.New(cfg, options)
}

// mapper finds version v1 of a kind if the API server has an older one.
type mapper struct{ meta.RESTMapper }

// RESTMapping pretends that a Gateway API kind has version v1 if the cluster serves only an older compatible
// version. Otherwise the client would refuse the request before the transport could convert it.
func (m mapper) RESTMapping(groupKind schema.GroupKind, versions ...string) (*meta.RESTMapping, error) {
	mapping, err := m.RESTMapper.RESTMapping(groupKind, versions...)
	if !meta.IsNoMatchError(err) || groupKind.Group != gwv1.GroupName || !slices.Contains(versions, currentVersion) {
		return mapping, err
	}

	for _, version := range findKind(func(k kind) bool { return k.name == groupKind.Kind }).older {
		older, err := m.RESTMapper.RESTMapping(groupKind, version)
		if meta.IsNoMatchError(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		current := *older
		current.Resource.Version = currentVersion
		current.GroupVersionKind.Version = currentVersion
		return &current, nil
	}
	return nil, err
}

// findKind returns the zero value if no kind matches.
func findKind(match func(kind) bool) kind {
	for _, k := range kinds() {
		if match(k) {
			return k
		}
	}
	return kind{}
}

// WithConversion returns a copy of cfg whose clients can get, list, watch and update version v1 of a kind,
// even if the API server has only an older one. Every request tries v1 first, so informers follow an
// upgrade of the CRDs when they reconnect. Every object in a response fits its Go type; see skew.UnreadableField
// and skew.UnknownFields.
func WithConversion(cfg *rest.Config) *rest.Config {
	schemas := newSchemaReader(rest.CopyConfig(cfg))
	cfg = rest.CopyConfig(cfg)
	cfg.Wrap(func(next http.RoundTripper) http.RoundTripper { return &transport{next: next, schemas: schemas} })
	return cfg
}

type transport struct {
	next    http.RoundTripper
	schemas *schemaReader
}

// WrappedRoundTripper exposes the underlying transport to client-go.
func (t *transport) WrappedRoundTripper() http.RoundTripper { return t.next }

// RoundTrip repeats a GET or PUT for a v1 Gateway API resource with each older version while the API server answers
// 404. It converts the objects of a successful response to fit the v1 Go types. Other requests pass unchanged.
func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	resource := resourceOf(r.URL.Path)
	k := findKind(func(k kind) bool { return k.resource == resource })
	if k.name == "" || (r.Method != http.MethodGet && r.Method != http.MethodPut) {
		return t.next.RoundTrip(r)
	}

	outdated := false
	response, err := t.next.RoundTrip(r)
	for _, version := range k.older {
		if err != nil || response.StatusCode != http.StatusNotFound {
			break
		}
		_, _ = io.Copy(io.Discard, response.Body) // Keep the connection.
		_ = response.Body.Close()
		outdated = true
		response, err = t.sendAs(version, r)
	}

	if err == nil && response.StatusCode == http.StatusOK {
		response.Body = &convertedBody{
			Closer:   response.Body,
			source:   newDecoder(response.Body),
			kind:     k,
			outdated: outdated,
			schema:   sync.OnceValues(func() (*fieldSchema, error) { return t.schemas.read(r.Context(), k) }),
		}
		response.ContentLength = -1
		response.Header.Del("Content-Length")
	}
	return response, err
}

// resourceOf returns the resource in a path for version v1 of Gateway API, or "".
func resourceOf(path string) string {
	_, tail, _ := strings.Cut(path, currentPath)
	segments := strings.Split(tail, "/")
	if len(segments) > 2 && segments[0] == "namespaces" {
		return segments[2]
	}
	return segments[0]
}

// sendAs repeats a request for another API version.
func (t *transport) sendAs(version string, original *http.Request) (*http.Response, error) {
	r := original.Clone(original.Context())
	r.URL.Path = strings.Replace(r.URL.Path, currentPath, groupPath+version+"/", 1)
	if r.Method == http.MethodGet {
		return t.next.RoundTrip(r)
	}

	body, err := bodyAs(version, original)
	if err != nil {
		return nil, fmt.Errorf("converting a request to version %s: %w", version, err)
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(body)), nil }
	r.ContentLength = int64(len(body))
	return t.next.RoundTrip(r)
}

// bodyAs returns the JSON body of an update with its apiVersion changed, for a cluster that does not serve v1.
func bodyAs(version string, r *http.Request) ([]byte, error) {
	if r.GetBody == nil {
		return nil, http.ErrBodyReadAfterClose
	}
	body, err := r.GetBody()
	if err != nil {
		return nil, err
	}
	defer body.Close()

	var o object
	if err := newDecoder(body).Decode(&o); err != nil {
		return nil, err
	}
	o["apiVersion"] = gwv1.GroupName + "/" + version
	return json.Marshal(o)
}
