package ingressnginx

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
)

// compressionDirectives holds the directives that turn an encoding on or off.
var compressionDirectives = map[string]v1alpha1.Encoding{
	"gzip":   v1alpha1.EncodingGzip,
	"brotli": v1alpha1.EncodingBrotli,
	"zstd":   v1alpha1.EncodingZstd,
}

// switchCompression applies d if it is one of compressionDirectives.
func (s *settings) switchCompression(d directive) {
	encoding, found := compressionDirectives[d.name]
	if !found {
		return
	}
	if s.encodings == nil {
		s.encodings = map[v1alpha1.Encoding]bool{}
	}
	s.encodings[encoding] = slices.Equal(d.args, []string{"on"})
}

// compression returns the encodings of the class with the changes of the snippets. Both can be nil.
func (s *settings) compression(class *v1alpha1.Compression) *v1alpha1.Compression {
	var encodings []v1alpha1.Encoding
	for _, encoding := range []v1alpha1.Encoding{v1alpha1.EncodingGzip, v1alpha1.EncodingBrotli, v1alpha1.EncodingZstd} {
		enabled, switched := s.encodings[encoding]
		if enabled || !switched && class != nil && slices.Contains(class.Encodings, encoding) {
			encodings = append(encodings, encoding)
		}
	}

	if len(encodings) == 0 {
		return nil
	}
	return &v1alpha1.Compression{Encodings: encodings}
}
