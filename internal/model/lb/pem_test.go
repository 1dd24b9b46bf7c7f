package lb

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"slices"
	"testing"
)

func TestParseCertificateKeepsChainsThatEnvoyServes(t *testing.T) {
	signer, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	valid, key := selfSigned(t, signer, x509.Certificate{SerialNumber: big.NewInt(0x7abcde), DNSNames: []string{"a.test"}})
	edited := func(from, to string) string {
		block, _ := pem.Decode(valid)
		block.Bytes = bytes.Replace(block.Bytes, []byte(from), []byte(to), 1)
		return string(pem.EncodeToMemory(block))
	}
	const mark = "\uFEFF"
	block := string(valid)
	negativeSerial := edited("\x7a\xbc\xde", "\xfa\xbc\xde")
	unknownCurve := edited("\x2a\x86\x48\xce\x3d\x03\x01\x07", "\x2a\x86\x48\xce\x3d\x03\x01\x06")
	commented := "# " + string(bytes.ReplaceAll(valid, []byte("\n"), []byte("\n# "))) + "\n"

	for name, c := range map[string]struct{ chain, want string }{
		"negative serial number": {block + negativeSerial, block + negativeSerial},
		"unknown curve":          {block + unknownCurve, block + unknownCurve},
		"byte order marks":       {mark + block + mark + block, block + block},
		"block in a comment":     {block + commented + block, block + block},
	} {
		parsed, err := ParseCertificate([]byte(c.chain), slices.Concat([]byte(mark), key))
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if chain, _ := EncodeCertificate(parsed); string(chain) != c.want {
			t.Errorf("%s: got the chain %s, want %s", name, chain, c.want)
		}
	}
}

func TestCertificateLayoutRefusesWrongLengthOfVersion(t *testing.T) {
	signer, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	valid, _ := selfSigned(t, signer, x509.Certificate{DNSNames: []string{"a.test"}})
	block, _ := pem.Decode(valid)

	damaged := bytes.Replace(block.Bytes, []byte("\xa0\x03\x02\x01\x02"), []byte("\xa0\x07\x02\x01\x02"), 1)
	expectError(t, "version", CheckCertificateLayout(damaged), "outside its fields")
}
