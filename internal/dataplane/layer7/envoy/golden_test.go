package envoy

import (
	"encoding/json"
	"regexp"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"fairlead.dev/fairlead/internal/dataplane/layer7"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/golden"
)

func TestGolden(t *testing.T) {
	toJSON := protojson.MarshalOptions{UseProtoNames: true, Resolver: typesWithBodyLimit(t)}
	chainHash := regexp.MustCompile(`/[0-9a-f]{24}"`) // It can depend on a generated CA.
	golden.Run(t, "", func(t *testing.T, c golden.Case) {
		server, dir := startServer(t, Options{}, &layer7.Config{})
		envoy := newFakeEnvoy(t)
		envoy.connect(server, dir)

		config, problems := c.Compile(t, lb.HTTPSupport{Dataplane: "envoy", Features: server.Features()}, golden.Unbound)
		problems = append(problems, applyAndWait(t, server, config)...)
		envoy.checkValid()

		var documents []any
		for _, typeURL := range resourceTypes {
			for _, name := range envoy.names(typeURL) {
				if name == validationTable || name == secretName(generatedCertificate()) {
					continue
				}
				document, err := toJSON.Marshal(pack(envoy.get(typeURL, name)))
				must(t, err)
				document = chainHash.ReplaceAll(document, []byte(`/HASH"`))
				documents = append(documents, json.RawMessage(document))
			}
		}
		c.Check(t, golden.Envoy, append(golden.Comments(problems), golden.YAML(t, documents...)...))
	})
}

// typeResolver knows one more message than the linked packages.
type typeResolver struct {
	*protoregistry.Types
	bodyLimit protoreflect.MessageType
}

func (r typeResolver) FindMessageByURL(url string) (protoreflect.MessageType, error) {
	if url == bodyLimitType {
		return r.bodyLimit, nil
	}
	return r.Types.FindMessageByURL(url)
}

func typesWithBodyLimit(t *testing.T) typeResolver {
	file, err := protodesc.NewFile(&descriptorpb.FileDescriptorProto{
		Name:       new("body_size_limit.proto"),
		Dependency: []string{"google/protobuf/wrappers.proto"},
		MessageType: []*descriptorpb.DescriptorProto{{
			Name: new("BodySizeLimit"),
			Field: []*descriptorpb.FieldDescriptorProto{{
				Name:     new("max_request_bytes"),
				Number:   new(int32(1)),
				TypeName: new(".google.protobuf.UInt64Value"),
			}},
		}},
	}, protoregistry.GlobalFiles)
	must(t, err)
	return typeResolver{Types: protoregistry.GlobalTypes, bodyLimit: dynamicpb.NewMessageType(file.Messages().Get(0))}
}
