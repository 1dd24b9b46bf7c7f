package membership

import (
	"crypto/ecdh"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"
)

// Reasons for which Group.Receive drops a packet.
var (
	ErrMalformed = errors.New("malformed")
	// ErrUnknownSender means that the packet is not from a peer of this Group.
	ErrUnknownSender = errors.New("unknown_sender")
	ErrBadSignature  = errors.New("bad_signature")
	ErrReplayed      = errors.New("replayed")
	// ErrUnconfirmed means that the packet may be a replay, because it does not acknowledge a recent
	// heartbeat. The first packet after either side starts is always unconfirmed.
	ErrUnconfirmed = errors.New("unconfirmed")
)

const (
	formatVersion = 2
	// MaxPacketSize is the size limit of a heartbeat in bytes. It fits the minimum MTU of IPv6.
	MaxPacketSize = 1200
)

// A heartbeat packet is a header, a page of the sender's reports, an extension, and an HMAC-SHA256 of all
// three. Integers are big-endian.
//
// Proxies that drop each other's heartbeats both announce every address. So that a pool can be upgraded,
// never change formatVersion, header or report, and add no Status or stance. Append new fields to the
// extension instead, and lower reportsPerPage to make room.
type heartbeat struct {
	header
	reports []report
	// extension starts with a byte of flags. With flagPathTests, a count and that many PathMessages follow.
	// This version ignores the rest.
	extension []byte
}

const (
	// flagBGPSession is the flag for Local.HasBGPSession.
	flagBGPSession = 1 << 0
	// flagPathTests means that the sender answers PathMessages.
	flagPathTests = 1 << 1
	// flagHasHub means that the sender's contact with the hub is verdict.Current, and that it is not recovering.
	flagHasHub = 1 << 2
	// flagRecipientIsStale reminds a restarted proxy that it had lost the hub.
	flagRecipientIsStale = 1 << 3
	// flagRouterAnswers means that the sender's default router answers its probes.
	flagRouterAnswers = 1 << 4
	// flagIsLeaving means that the sender is draining, and offers to take only the addresses that the
	// recipient cannot serve at all.
	flagIsLeaving = 1 << 5
)

func (h heartbeat) hasFlag(flag byte) bool { return len(h.extension) > 0 && h.extension[0]&flag != 0 }

func (h heartbeat) hasBGPSession() bool { return h.hasFlag(flagBGPSession) }

type header struct {
	Format uint8
	KeyID  [8]byte
	// Session is random and changes when the sender starts. Seq increases with every packet. Ack and
	// AckSeq repeat the recipient's Session and Seq, to prove that the packet is recent.
	Session, Seq, Ack, AckSeq uint64
	Status                    Status
	ForwardsInKernel          bool
	HasDefaultRoute           bool
	// Fenced is true if the hub has taken the recipient out of service.
	Fenced bool
	// RecipientIsMember is true if the sender counts the recipient among the proxies that can announce.
	RecipientIsMember bool
	// Ring and View are digests of the sender's relay ring and announcers. Ring is 0 if the sender
	// does not relay.
	Ring, View uint64
	Digest     uint64
	Version    Version
	// Reports is the digest of all of the sender's reports. ReportsAck is that of the recipient's reports,
	// as far as the sender has them.
	Reports, ReportsAck uint64
	// Page is the range that the reports in this packet cover, and PageLength is their number.
	Page       keyRange
	PageLength uint8
}

// key authenticates the heartbeats of one sender to one recipient on one subnet.
type key struct {
	id     [8]byte
	secret []byte
}

// identity is a proxy's name and public key. The name is part of every derived key, so that a proxy
// gains nothing by publishing the public key of another.
type identity struct {
	name string
	key  *ecdh.PublicKey
}

func (i identity) encode() string { return string(i.key.Bytes()) + i.name + "/" }

// deriveKey expands the X25519 secret that two proxies share into the key for one direction.
func deriveKey(shared []byte, from, to identity, subnet netip.Prefix) (key, error) {
	info := "fairlead heartbeat " + from.encode() + to.encode() + subnet.String()
	b, err := hkdf.Key(sha256.New, shared, nil, info, 8+sha256.Size)
	if err != nil {
		return key{}, err
	}
	return key{id: [8]byte(b), secret: b[8:]}, nil
}

// FlowSecrets returns the secrets with which a proxy and a peer authenticate the exchange of displaced flows,
// one for each direction. They are independent of the keys of the heartbeats.
func FlowSecrets(name string, private *ecdh.PrivateKey, peerName string, peerKey []byte) (send, receive []byte, err error) {
	theirs, err := ecdh.X25519().NewPublicKey(peerKey)
	if err != nil {
		return nil, nil, err
	}
	shared, err := private.ECDH(theirs)
	if err != nil {
		return nil, nil, err
	}

	const purpose = "fairlead flows "
	local := identity{name: name, key: private.PublicKey()}
	remote := identity{name: peerName, key: theirs}
	send, sendErr := hkdf.Key(sha256.New, shared, nil, purpose+local.encode()+remote.encode(), sha256.Size)
	receive, receiveErr := hkdf.Key(sha256.New, shared, nil, purpose+remote.encode()+local.encode(), sha256.Size)
	return send, receive, errors.Join(sendErr, receiveErr)
}

func (k key) sum(body []byte) []byte {
	mac := hmac.New(sha256.New, k.secret)
	mac.Write(body)
	return mac.Sum(nil)
}

func (k key) seal(h heartbeat) []byte {
	h.Format, h.KeyID = formatVersion, k.id
	h.PageLength = uint8(len(h.reports))
	b, _ := binary.Append(nil, binary.BigEndian, h.header) // Fixed-size values always encode.
	b, _ = binary.Append(b, binary.BigEndian, h.reports)
	b = append(b, h.extension...)
	return append(b, k.sum(b)...)
}

func (k key) verify(packet []byte) bool {
	n := len(packet) - sha256.Size
	return hmac.Equal(packet[n:], k.sum(packet[:n]))
}

// parse decodes a packet without authenticating it.
func parse(packet []byte) (heartbeat, error) {
	var h heartbeat
	body := packet[:max(len(packet)-sha256.Size, 0)]
	headerSize, err := binary.Decode(body, binary.BigEndian, &h.header)
	if err != nil || h.Format != formatVersion || h.Status > Stopped {
		return heartbeat{}, ErrMalformed
	}

	h.reports = make([]report, h.PageLength)
	pageSize, err := binary.Decode(body[headerSize:], binary.BigEndian, h.reports)
	if err != nil || !isValidPage(h.Page, h.reports) {
		return heartbeat{}, ErrMalformed
	}
	h.extension = slices.Clone(body[headerSize+pageSize:])
	return h, nil
}
