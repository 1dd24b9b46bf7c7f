package lb

import (
	"encoding/asn1"
	"errors"
	"math/big"
	"slices"
	"time"
)

// certificateVersion3 is how RFC 5280 encodes the only version that has extensions.
const certificateVersion3 = 2

// certificateLayout has the fields of RFC 5280, section 4.1.
type certificateLayout struct {
	Signed struct {
		Version    int `asn1:"optional,explicit,default:0,tag:0"`
		Serial     *big.Int
		Algorithm  algorithmLayout
		Issuer     []asn1.RawValue
		Validity   struct{ NotBefore, NotAfter asn1.RawValue }
		Subject    []asn1.RawValue
		PublicKey  publicKeyLayout
		IssuerID   asn1.BitString    `asn1:"optional,tag:1"`
		SubjectID  asn1.BitString    `asn1:"optional,tag:2"`
		Extensions [][]asn1.RawValue `asn1:"optional,explicit,tag:3"`
	}
	Algorithm algorithmLayout
	Signature asn1.BitString
}

type algorithmLayout struct {
	ID         asn1.ObjectIdentifier
	Parameters asn1.RawValue `asn1:"optional"`
}

type publicKeyLayout struct {
	Algorithm algorithmLayout
	Key       asn1.BitString
}

// attributeSET needs that suffix to be encoded as a set.
type attributeSET []struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

// CheckCertificateLayout returns an error unless der has the ASN.1 structure of a certificate, which is all that Envoy
// requires of an intermediate or a CA. x509.ParseCertificate cannot decide that. It refuses negative serial numbers
// and unknown curves, which Envoy loads, and ignores data after the last field of a structure, which Envoy refuses.
func CheckCertificateLayout(der []byte) error {
	var layout certificateLayout
	if _, err := asn1.Unmarshal(der, &layout); err != nil {
		return errors.New("it does not have the structure of a certificate")
	}
	if known, err := asn1.Marshal(layout); err != nil || !slices.Equal(known, der) {
		return errors.New("it has data outside its fields")
	}

	signed := &layout.Signed
	switch {
	case signed.Version < 0, signed.Version > certificateVersion3, signed.Version != certificateVersion3 && signed.Extensions != nil:
		return errors.New("it has an invalid version")
	case !layout.Algorithm.isValid(), !signed.Algorithm.isValid(), !signed.PublicKey.Algorithm.isValid():
		return errors.New("it has invalid algorithm parameters")
	case !decodesAs[time.Time](signed.Validity.NotBefore), !decodesAs[time.Time](signed.Validity.NotAfter):
		return errors.New("it has an invalid date")
	case !isValidName(signed.Issuer), !isValidName(signed.Subject):
		return errors.New("it has an invalid issuer or subject")
	case slices.ContainsFunc(signed.Extensions, isDamagedExtension):
		return errors.New("it has an invalid extension")
	}
	return nil
}

func decodesAs[T any](value asn1.RawValue) bool {
	_, err := asn1.Unmarshal(value.FullBytes, new(T))
	return err == nil
}

// isValid accepts the parameters that algorithms use: none, NULL, the ID of a curve, or a structure.
func (a algorithmLayout) isValid() bool {
	p := a.Parameters
	isEmpty := len(p.FullBytes) == 0 || slices.Equal(p.FullBytes, asn1.NullBytes)
	return isEmpty || decodesAs[asn1.ObjectIdentifier](p) || decodesAs[[]asn1.RawValue](p)
}

func isValidName(name []asn1.RawValue) bool {
	for _, set := range name {
		var attributes attributeSET
		if _, err := asn1.Unmarshal(set.FullBytes, &attributes); err != nil {
			return false
		}
		// Marshal sorts a set, so only the length is comparable.
		if known, err := asn1.Marshal(attributes); err != nil || len(known) != len(set.FullBytes) {
			return false
		}

		for _, attribute := range attributes {
			if !isText(attribute.Value) {
				return false
			}
		}
	}
	return true
}

func isText(value asn1.RawValue) bool {
	// Some CAs write characters that a PrintableString does not allow, such as "_". Envoy accepts them.
	isPrintableString := value.Class == asn1.ClassUniversal && value.Tag == asn1.TagPrintableString && !value.IsCompound
	return isPrintableString || decodesAs[string](value) && value.Tag != asn1.TagGeneralString
}

// isDamagedExtension checks the fields of an extension: its ID, optionally whether it is critical, and its value.
func isDamagedExtension(fields []asn1.RawValue) bool {
	hasFields := len(fields) == 2 || len(fields) == 3 && decodesAs[bool](fields[1])
	return !hasFields || !decodesAs[asn1.ObjectIdentifier](fields[0]) || !decodesAs[[]byte](fields[len(fields)-1])
}
