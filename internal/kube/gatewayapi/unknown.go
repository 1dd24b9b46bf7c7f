package gatewayapi

// The CRDs of another release can have fields that the Go types lack, such as a listener's
// tls.frontendValidation before Gateway API 1.4. A typed client drops them silently, although they may
// restrict access. This file records their paths in the object first.

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"fairlead.dev/fairlead/internal/model/skew"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// IsClientAnnotation reports whether this package adds the annotation with that key. A cache must keep it.
func IsClientAnnotation(key string) bool {
	return key == skew.UnreadableAnnotation || key == skew.UnknownFieldsAnnotation
}

// schemaFunc returns the schema of a kind's CRD, or nil if it is not available.
type schemaFunc func() (*fieldSchema, error)

// markUnknown removes the unknown fields of o's spec, and lists them in skew.UnknownFieldsAnnotation. The API server
// adds a new field's default to every existing object, so an upgrade of the CRDs must not refuse those.
func (k kind) markUnknown(o object, readSchema schemaFunc) error {
	var paths []string
	for _, field := range skew.RemoveUnknown(o, "spec", k.goType) {
		schema, err := readSchema()
		if err != nil {
			return fmt.Errorf("reading CRD %s for the default of %s: %w", k.crdName(), field.Path, err)
		}
		if !schema.lookUp(field.SchemaPath).isDefault(field.Value) {
			paths = append(paths, field.Path)
		}
	}

	if len(paths) > 0 {
		annotate(o, skew.UnknownFieldsAnnotation, strings.Join(paths, " "))
	}
	return nil
}

// schemaReader reads the CRDs that describe the objects in responses. It is safe for concurrent use.
type schemaReader struct {
	client func() (client.Client, error)

	mu sync.Mutex
	// known holds the last definition of each kind, so that an unchanged CRD is not downloaded again.
	known map[string]*definition
}

func newSchemaReader(cfg *rest.Config) *schemaReader {
	mapper := meta.NewDefaultRESTMapper(nil)
	mapper.Add(CRDKind(), meta.RESTScopeRoot)
	newClient := func() (client.Client, error) { return client.New(cfg, client.Options{Mapper: mapper}) }
	return &schemaReader{client: sync.OnceValues(newClient), known: map[string]*definition{}}
}

// read returns the current schema of a kind's CRD, from which markUnknown learns the defaults of unknown fields. It
// returns nil if the CRD is deleted, or if the user may not read it.
func (r *schemaReader) read(ctx context.Context, k kind) (*fieldSchema, error) {
	c, err := r.client()
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	known := r.known[k.name]
	r.mu.Unlock()

	current, err := readDefinition(ctx, c, k, known)
	if apierrors.IsNotFound(err) || apierrors.IsForbidden(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.known[k.name] = current
	return current.schema, nil
}
