package v1alpha1

// Encoding is a content coding, as in the header Content-Encoding.
//
// +kubebuilder:validation:Enum=gzip;br;zstd
type Encoding string

// The supported encodings.
const (
	EncodingGzip   Encoding = "gzip"
	EncodingBrotli Encoding = "br"
	EncodingZstd   Encoding = "zstd"
)

// Compression compresses responses for the clients that accept it.
type Compression struct {
	// encodings lists the encodings to offer.
	// +listType=set
	// +kubebuilder:validation:MinItems=1
	// +kubebuilder:validation:MaxItems=3
	Encodings []Encoding `json:"encodings"`
}
