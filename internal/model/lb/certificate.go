package lb

import (
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/tls"
	"errors"
)

// ParseCertificate checks that a chain and key belong together, and that every data plane supports
// the key.
func ParseCertificate(chain, key []byte) (*tls.Certificate, error) {
	c, err := tls.X509KeyPair(chain, key)
	if err != nil {
		return nil, err
	}
	switch k := c.PrivateKey.(type) {
	case *rsa.PrivateKey:
		if k.N.BitLen() >= 2048 {
			return &c, nil
		}
	case *ecdsa.PrivateKey:
		if k.Params().BitSize >= 256 {
			return &c, nil
		}
	}
	return nil, errors.New("the key must be RSA with at least 2048 bits, or ECDSA with at least 256")
}
