package flowsync

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"
)

// A connection carries three messages:
//
//	server  challenge  the format version and a nonce
//	client  request    the kind, a nonce, and an HMAC-SHA256 of both and of the challenge
//	server  reply      the content, sealed with AES-GCM, up to the end of the stream
//
// The key of the reply derives from both nonces. Neither a request nor a reply is therefore valid on another
// connection.
const (
	formatVersion = 1
	nonceSize     = 16
	challengeSize = 1 + nonceSize
	requestSize   = 1 + nonceSize + sha256.Size

	handshakeTimeout = 2 * time.Second
	replyTimeout     = 10 * time.Second
)

type requestKind byte

const (
	// notifyRequest tells the server that the client's list has changed. The reply has no content.
	notifyRequest requestKind = 1
	// fetchRequest asks for the server's list.
	fetchRequest requestKind = 2
)

var (
	errMalformed = errors.New("malformed message")
	errTooLarge  = errors.New("the list of flows is too large")
	errBadReply  = errors.New("the reply is missing or not authentic; the peer may not know this proxy yet")
)

type request struct {
	challenge []byte
	kind      requestKind
	nonce     []byte
	signature []byte
}

// derive returns a value that depends on the secret, the purpose and the connection.
func (r request) derive(secret []byte, purpose string) []byte {
	mac := hmac.New(sha256.New, secret)
	mac.Write(slices.Concat(r.challenge, []byte{byte(r.kind)}, r.nonce, []byte(purpose)))
	return mac.Sum(nil)
}

func (r request) sign(secret []byte) []byte { return r.derive(secret, "request") }

func (r request) isSignedWith(secret []byte) bool { return hmac.Equal(r.signature, r.sign(secret)) }

func (r request) encode() []byte { return slices.Concat([]byte{byte(r.kind)}, r.nonce, r.signature) }

func (r request) replyCipher(secret []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(r.derive(secret, "reply"))
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

func newNonce() []byte {
	nonce := make([]byte, nonceSize)
	rand.Read(nonce) // The system's random source never fails.
	return nonce
}

// sendRequest is the client's side of a connection. It returns the content of the reply.
func sendRequest(conn net.Conn, secret []byte, kind requestKind) ([]byte, error) {
	conn.SetDeadline(time.Now().Add(handshakeTimeout))
	challenge := make([]byte, challengeSize)
	if _, err := io.ReadFull(conn, challenge); err != nil {
		return nil, fmt.Errorf("reading the challenge: %w", err)
	}
	if challenge[0] != formatVersion {
		return nil, errMalformed
	}

	r := request{challenge: challenge, kind: kind, nonce: newNonce()}
	r.signature = r.sign(secret)
	if _, err := conn.Write(r.encode()); err != nil {
		return nil, err
	}
	return receiveReply(conn, secret, r)
}

// receiveReply reads a peer's reply to r up to the end of the stream, and authenticates and decrypts it. The
// reply to a fetch holds the peer's displaced flows, and the reply to a notification is empty.
func receiveReply(conn net.Conn, secret []byte, r request) ([]byte, error) {
	aead, err := r.replyCipher(secret)
	if err != nil {
		return nil, err
	}
	limit := aead.Overhead()
	if r.kind == fetchRequest {
		limit += maxListSize
	}

	conn.SetDeadline(time.Now().Add(replyTimeout))
	sealed, err := io.ReadAll(io.LimitReader(conn, int64(limit)+1))
	if err != nil {
		return nil, fmt.Errorf("reading the reply: %w", err)
	}
	if len(sealed) > limit {
		return nil, errTooLarge
	}

	content, err := aead.Open(nil, nil, sealed, nil)
	if err != nil {
		return nil, errBadReply
	}
	return content, nil
}

// receiveRequest challenges a client, and returns its request without authenticating it.
func receiveRequest(conn net.Conn) (request, error) {
	conn.SetDeadline(time.Now().Add(handshakeTimeout))
	challenge := append([]byte{formatVersion}, newNonce()...)
	if _, err := conn.Write(challenge); err != nil {
		return request{}, err
	}

	message := make([]byte, requestSize)
	if _, err := io.ReadFull(conn, message); err != nil {
		return request{}, err
	}
	return request{
		challenge: challenge,
		kind:      requestKind(message[0]),
		nonce:     message[1 : 1+nonceSize],
		signature: message[1+nonceSize:],
	}, nil
}

// sendReply answers an authenticated request. The caller must close the connection to end the reply.
func sendReply(conn net.Conn, secret []byte, r request, content []byte) error {
	aead, err := r.replyCipher(secret)
	if err != nil {
		return err
	}

	conn.SetDeadline(time.Now().Add(replyTimeout))
	_, err = conn.Write(aead.Seal(nil, nil, content, nil))
	return err
}
