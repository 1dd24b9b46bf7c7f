package install

import (
	"bytes"
	"context"
	"errors"
	"io"
	"mime"
	"net/http"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	maxResponseBytes = 8 << 20
	// maxResponseValues is needed too, because an empty list item of three bytes decodes into a whole Node.
	maxResponseValues = 50_000
)

var (
	errResponseTooLarge = errors.New("the API server's response is too large for an automatic join; use kubectl fairlead join")
	errResponseNotJSON  = errors.New("the API server's response is not JSON")
)

// ConnectUntrusted connects to an API server whose responses must not exhaust the manager's memory.
// Automatic joins use it, because the joining cluster controls that server. It limits the size of responses, and
// avoids full API discovery.
func ConnectUntrusted(ctx context.Context, cfg *rest.Config) (*Cluster, error) {
	cfg = rest.CopyConfig(cfg)
	cfg.Timeout = requestTimeout
	cfg.ContentType = runtime.ContentTypeJSON
	cfg.QPS, cfg.Burst = 50, 50 // A large cluster's lists have hundreds of pages.
	cfg.Wrap(func(next http.RoundTripper) http.RoundTripper { return responseLimiter{next} })

	resources, err := discovery.NewDiscoveryClientForConfig(cfg)
	if err != nil {
		return nil, err
	}
	mapper := singleKindMapper{RESTMapper: meta.NewDefaultRESTMapper(nil), resources: resources}
	return connect(ctx, cfg, func(cfg *rest.Config, options client.Options) (client.Client, error) {
		options.Mapper = mapper
		return client.New(cfg, options)
	})
}

// singleKindMapper implements only RESTMapping, with explicit versions. The usual mapper indexes all
// groups, versions and resources, for which a small discovery document can require gigabytes.
type singleKindMapper struct {
	meta.RESTMapper
	resources discovery.ServerResourcesInterface
}

// RESTMapping finds a kind's resource by reading only the discovery documents of the given versions, so that an
// untrusted API server cannot make the manager index a huge API.
func (m singleKindMapper) RESTMapping(groupKind schema.GroupKind, versions ...string) (*meta.RESTMapping, error) {
	for _, version := range versions {
		kind := groupKind.WithVersion(version)
		list, err := m.resources.ServerResourcesForGroupVersion(kind.GroupVersion().String())
		if apierrors.IsNotFound(err) {
			continue
		}
		if err != nil {
			return nil, err
		}

		for _, resource := range list.APIResources {
			isSubresource := strings.Contains(resource.Name, "/")
			if resource.Kind != kind.Kind || isSubresource {
				continue
			}
			scope := meta.RESTScopeRoot
			if resource.Namespaced {
				scope = meta.RESTScopeNamespace
			}
			return &meta.RESTMapping{Resource: kind.GroupVersion().WithResource(resource.Name), GroupVersionKind: kind, Scope: scope}, nil
		}
	}
	return nil, &meta.NoKindMatchError{GroupKind: groupKind, SearchedVersions: versions}
}

// responseLimiter checks each response after decompression and before decoding. It does not support watches.
type responseLimiter struct{ next http.RoundTripper }

// RoundTrip buffers an untrusted API server's response, and rejects it if decoding it could exhaust the manager's
// memory: it is too large, has too many values, or is in a format whose values are not counted.
func (l responseLimiter) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := l.next.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()

	// client-go would decode Protobuf and YAML although it did not ask for them. Errors can be text.
	mediaType, _, _ := mime.ParseMediaType(response.Header.Get("Content-Type"))
	if mediaType != "" && mediaType != runtime.ContentTypeJSON && !strings.HasPrefix(mediaType, "text/") {
		return nil, errResponseNotJSON
	}

	body, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes+1))
	if err != nil {
		return nil, err
	}
	if len(body) > maxResponseBytes || countValues(body) > maxResponseValues {
		return nil, errResponseTooLarge
	}

	response.Header.Del("Warning") // client-go would log it.
	response.Body = io.NopCloser(bytes.NewReader(body))
	return response, nil
}

// WrappedRoundTripper lets client-go cancel requests.
func (l responseLimiter) WrappedRoundTripper() http.RoundTripper { return l.next }

// countValues returns an upper bound for the number of fields and list items in a JSON document.
func countValues(document []byte) int {
	count := 0
	for _, b := range document {
		if b == ',' || b == '{' || b == '[' {
			count++
		}
	}
	return count
}
