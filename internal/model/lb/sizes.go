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
	// MaxBufferedBodyBytes limits the part of a request's body that Rule.BufferBody holds back.
	MaxBufferedBodyBytes = 2 << 20

	// MaxUserBytes limits a name in a password file.
	MaxUserBytes = 256
	// MaxAuthenticatorTemplateBytes limits the results of all templates of an ExternalAuth for one request.
	MaxAuthenticatorTemplateBytes = 64 << 10
)
