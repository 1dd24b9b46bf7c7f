package gatewayapi

import (
	"bytes"
	"encoding/json"
	"io"
	"maps"
	"strings"

	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

type object = map[string]any

func newDecoder(r io.Reader) *json.Decoder {
	decoder := json.NewDecoder(r)
	decoder.UseNumber()
	return decoder
}

// convertedBody converts each JSON document of a response as soon as it is complete, as a watch requires.
type convertedBody struct {
	io.Closer
	source *json.Decoder
	kind   kind
	// outdated is true if the objects have an older API version.
	outdated bool
	// schema reads the CRD only once, because the API server ends a watch when its schema changes.
	schema  schemaFunc
	pending bytes.Buffer
}

// Read returns the converted response. It reads only one JSON document ahead, so watch events are not delayed.
func (b *convertedBody) Read(p []byte) (int, error) {
	if b.pending.Len() == 0 {
		var document json.RawMessage
		if err := b.source.Decode(&document); err != nil {
			return 0, err
		}
		converted, err := b.convertDocument(document)
		if err != nil {
			return 0, err
		}
		b.pending.Write(converted)
		b.pending.WriteByte('\n')
	}
	return b.pending.Read(p)
}

// convertDocument converts an object, a list or a watch event. It decodes one object at a time, because
// a whole list would take many times its size in memory.
func (b *convertedBody) convertDocument(document json.RawMessage) (json.RawMessage, error) {
	var envelope struct {
		// These are the fields of a watch event.
		Type   string          `json:"type,omitempty"`
		Object json.RawMessage `json:"object,omitempty"`

		// These are the fields of a list.
		APIVersion string            `json:"apiVersion,omitempty"`
		Kind       string            `json:"kind,omitempty"`
		Metadata   json.RawMessage   `json:"metadata,omitempty"`
		Items      []json.RawMessage `json:"items,omitzero"`
	}
	err := json.Unmarshal(document, &envelope)
	if err != nil {
		return nil, err
	}

	switch {
	case envelope.Object != nil:
		envelope.Object, err = b.convertObject(envelope.Object)
		if err != nil {
			return nil, err
		}
	case envelope.Items != nil && inGroup(envelope.APIVersion):
		envelope.APIVersion = currentAPIVersion
		for i, item := range envelope.Items {
			envelope.Items[i], err = b.convertObject(item)
			if err != nil {
				return nil, err
			}
		}
	default:
		return b.convertObject(document)
	}
	return json.Marshal(envelope)
}

// convertObject makes one object of a response fit its v1 Go type. It returns an object that already fits unchanged.
func (b *convertedBody) convertObject(encoded json.RawMessage) (json.RawMessage, error) {
	if !b.outdated && b.kind.decodesCompletely(encoded) {
		return encoded, nil
	}

	var o object
	if err := newDecoder(bytes.NewReader(encoded)).Decode(&o); err != nil {
		return nil, err
	}
	if err := convert(o, b.schema); err != nil {
		return nil, err
	}
	return json.Marshal(o)
}

func inGroup(apiVersion string) bool { return strings.HasPrefix(apiVersion, gwv1.GroupName+"/") }

// Convert makes a manifest of Gateway API fit its Go type. See skew.UnreadableField and skew.UnknownFields for what
// that can remove. Every unknown field counts, because no schema is available.
func Convert(o map[string]any) {
	_ = convert(o, func() (*fieldSchema, error) { return nil, nil }) // Only reading the schema can fail.
}

// convert rewrites an object from any supported Gateway API release to fit the v1 Go type. It moves renamed fields,
// removes unreadable values and unknown fields, and records the removals in annotations. Nothing moves the fields
// back, because Fairlead writes only the status.
func convert(o object, schema schemaFunc) error {
	apiVersion, _ := o["apiVersion"].(string)
	k := findKind(func(k kind) bool { return k.name == o["kind"] })
	if !inGroup(apiVersion) || k.name == "" {
		return nil // such as the Status that ends a watch
	}

	o["apiVersion"] = currentAPIVersion
	spec, _ := o["spec"].(object)
	if k.name == kindGateway {
		convertGatewaySpec(spec)
	}
	for _, rule := range objectsIn(spec["rules"]) {
		if session, ok := rule["sessionPersistence"].(object); ok {
			convertSessionPersistence(session)
		}
	}

	k.makeReadable(o)
	return k.markUnknown(o, schema)
}

// convertGatewaySpec rewrites the Gateway fields that older Gateway API releases express differently from
// the Go type, so that they do not count as unknown fields and get the Gateway refused.
func convertGatewaySpec(spec object) {
	// Gateway API 1.4 has replaced this experimental field.
	if backend := spec["backendTLS"]; backend != nil && spec["tls"] == nil {
		spec["tls"] = object{"backend": backend}
		delete(spec, "backendTLS")
	}
}

// convertSessionPersistence rewrites a sessionPersistence of a release before Gateway API 1.7, which has moved
// fields into "cookie" and "header".
func convertSessionPersistence(session object) {
	settings := object{}
	if name := session["sessionName"]; name != nil {
		settings["name"] = name
		delete(session, "sessionName")
	}

	key := "header"
	if session["type"] != string(gwv1.HeaderBasedSessionPersistence) {
		key = "cookie"
		cookie, _ := session["cookieConfig"].(object)
		maps.Copy(settings, cookie)
	}
	delete(session, "cookieConfig")

	if len(settings) > 0 {
		session[key] = settings
	}
}

func objectsIn(list any) (objects []object) {
	entries, _ := list.([]any)
	for _, entry := range entries {
		if o, ok := entry.(object); ok {
			objects = append(objects, o)
		}
	}
	return objects
}
