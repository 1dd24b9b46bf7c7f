package migrate

import (
	"encoding/json"
	"fmt"
	"slices"
	"sync"

	ingressv1 "fairlead.dev/fairlead/api/ingress/v1alpha1"
	"fairlead.dev/fairlead/config/crd"
	"k8s.io/apimachinery/pkg/runtime"
	openapi "k8s.io/kube-openapi/pkg/validation/spec"
	"k8s.io/kube-openapi/pkg/validation/strfmt"
	"k8s.io/kube-openapi/pkg/validation/validate"
)

var classSchema = sync.OnceValues(readClassSchema)

// readClassSchema returns the schema of the spec of IngressClassParameters.
func readClassSchema() (*openapi.Schema, error) {
	definitions, err := crd.Tenant()
	if err != nil {
		return nil, err
	}
	for _, definition := range definitions {
		spec := tree{definition.Object["spec"]}
		if spec.text("names.kind") != ingressv1.Kind {
			continue
		}

		encoded := spec.list("versions")[0].at("schema.openAPIV3Schema.properties.spec").encode()
		schema := &openapi.Schema{}
		return schema, json.Unmarshal(encoded, schema)
	}
	return nil, fmt.Errorf("the CRD of %s is missing", ingressv1.Kind)
}

// checkSchema validates a planned class's parameters against the embedded CRD, so that the check does not write a
// manifest which the API server would reject. It does not evaluate CEL rules and list types.
func checkSchema(spec classSpec) error {
	schema, err := classSchema()
	if err != nil {
		return err
	}
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(&spec)
	if err != nil {
		return err
	}

	var messages []string
	for _, violation := range validate.NewSchemaValidator(schema, nil, "spec", strfmt.Default).Validate(fields).Errors {
		messages = append(messages, violation.Error())
	}
	if len(messages) > 0 {
		return fmt.Errorf("%s; shorten or correct the setting", slices.Min(messages)) // Their order is random.
	}
	return nil
}
