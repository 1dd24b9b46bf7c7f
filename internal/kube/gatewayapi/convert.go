package gatewayapi

import (
	"bytes"
	"encoding/json"
	"io"
	"strings"

	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// OptionFrontendValidation appears in the tls.options of a listener that has tls.frontendValidation. The
// Go type lacks that field of Gateway API 1.2 and 1.3, and ignoring it would admit every client.
const OptionFrontendValidation = "fairlead.dev/frontend-validation"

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
	// outdated is true if the objects may have an older version or older fields.
	outdated bool
	pending  bytes.Buffer
}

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

func (b *convertedBody) convertObject(encoded json.RawMessage) (json.RawMessage, error) {
	if !b.outdated && b.kind.decodes(encoded) {
		return encoded, nil
	}

	var o object
	if err := newDecoder(bytes.NewReader(encoded)).Decode(&o); err != nil {
		return nil, err
	}
	Convert(o)
	return json.Marshal(o)
}

func inGroup(apiVersion string) bool { return strings.HasPrefix(apiVersion, gwv1.GroupName+"/") }

// Convert makes an object of Gateway API fit its Go type. See UnreadableField for what that can remove.
func Convert(o map[string]any) {
	apiVersion, _ := o["apiVersion"].(string)
	k := findKind(func(k kind) bool { return k.name == o["kind"] })
	if !inGroup(apiVersion) || k.name == "" {
		return // such as the Status that ends a watch
	}

	o["apiVersion"] = currentAPIVersion
	if spec, ok := o["spec"].(object); ok && k.name == kindGateway {
		convertGatewaySpec(spec)
	}
	k.makeReadable(o)
}

// convertGatewaySpec handles the experimental fields that Gateway API 1.4 has replaced. Nothing converts
// them back, because Fairlead writes only the status.
func convertGatewaySpec(spec object) {
	if backend := spec["backendTLS"]; backend != nil && spec["tls"] == nil {
		spec["tls"] = object{"backend": backend}
	}
	for _, listener := range objectsIn(spec["listeners"]) {
		tls, _ := listener["tls"].(object)
		if tls["frontendValidation"] != nil {
			tls["options"] = object{OptionFrontendValidation: "true"}
		}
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
