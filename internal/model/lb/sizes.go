package lb

// The data planes enforce these sizes, and package budget relies on them.
const (
	// MaxPathBytes limits the path of a request, with its query. A longer one gets status 414.
	MaxPathBytes = 8 << 10
	// MaxHeaderBytes limits the path and all headers of a request together. The headers that describe a
	// client certificate have the same limit.
	MaxHeaderBytes = 32 << 10
	// MaxHeaderCount limits the headers of a request or response on Envoy. With HTTP/2, each cookie can be a
	// header, and browsers keep up to 180 for a domain.
	MaxHeaderCount = 256
	// MaxShortValueBytes fits a DNS name and a port. See TemplatePart.IsShort.
	MaxShortValueBytes = 260
	// MaxBufferedBodyBytes is the largest Rule.MaxBodyBytes that allows Rule.BufferBody.
	MaxBufferedBodyBytes = 2 << 20

	// MaxUserBytes limits a name in a password file.
	MaxUserBytes = 256
	// MaxAuthenticatorTemplateBytes limits the results of all templates of an ExternalAuth for one request.
	MaxAuthenticatorTemplateBytes = 64 << 10
)

// CanBuffer reports whether a limit for request bodies is low enough to hold them in memory. 0 means no limit.
func CanBuffer(maxBodyBytes int64) bool {
	return maxBodyBytes > 0 && maxBodyBytes <= MaxBufferedBodyBytes
}
