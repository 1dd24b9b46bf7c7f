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
	source  *json.Decoder
	pending bytes.Buffer
}

func (b *convertedBody) Read(p []byte) (int, error) {
	if b.pending.Len() == 0 {
		var document object
		if err := b.source.Decode(&document); err != nil {
			return 0, err
		}
		Convert(document)
		if err := json.NewEncoder(&b.pending).Encode(document); err != nil {
			return 0, err
		}
	}
	return b.pending.Read(p)
}

// Convert makes an object, a list or a watch event fit the Go types.
func Convert(o map[string]any) {
	if ofEvent, ok := o["object"].(object); ok {
		o = ofEvent
	}
	apiVersion, _ := o["apiVersion"].(string)
	if !strings.HasPrefix(apiVersion, gwv1.GroupName+"/") {
		return // such as the Status that ends a watch
	}

	o["apiVersion"] = gwv1.GroupName + "/" + currentVersion
	for _, item := range objectsIn(o["items"]) {
		Convert(item)
	}
	if spec, ok := o["spec"].(object); ok && o["kind"] == kindGateway {
		convertGatewaySpec(spec)
	}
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
