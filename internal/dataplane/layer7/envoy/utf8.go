package envoy

import (
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/emptypb"
)

// receiveRepaired is like stream.RecvMsg, but accepts invalid UTF-8. Envoy copies some headers into
// strings unchecked, so one client could otherwise end a stream that all tenants share.
func receiveRepaired(stream grpc.ServerStream, message proto.Message) error {
	var raw emptypb.Empty
	if err := stream.RecvMsg(&raw); err != nil {
		return err
	}

	encoded := raw.ProtoReflect().GetUnknown()
	if proto.Unmarshal(encoded, message) == nil {
		return nil
	}
	repairStrings(encoded, message.ProtoReflect().Descriptor())
	return proto.Unmarshal(encoded, message)
}

// repairStrings overwrites invalid UTF-8 in the string fields of an encoded protobuf message, in place. Envoy copies
// bytes from requests into such fields, and Go would refuse to decode the whole message.
func repairStrings(encoded []byte, message protoreflect.MessageDescriptor) {
	for {
		number, wireType, size := protowire.ConsumeField(encoded)
		if size < 0 {
			return
		}

		if field := message.Fields().ByNumber(number); field != nil && wireType == protowire.BytesType {
			value, _ := protowire.ConsumeBytes(encoded[protowire.SizeTag(number):])
			switch field.Kind() {
			case protoreflect.MessageKind:
				repairStrings(value, field.Message())
			case protoreflect.StringKind:
				repairText(value)
			}
		}
		encoded = encoded[size:]
	}
}

func repairText(text []byte) {
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		if r == utf8.RuneError && size == 1 {
			text[0] = '!'
		}
		text = text[size:]
	}
}
