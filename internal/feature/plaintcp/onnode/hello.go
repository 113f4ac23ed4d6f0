package onnode

import (
	"bytes"
	"crypto"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"net/netip"

	"github.com/shoalnet/shoal/internal/feature/plaintcp"
	"github.com/shoalnet/shoal/internal/peer"
)

// An outer connection begins with a request and its answer. Each is JSON behind magic and two bytes of length. Both
// are padded to the size of the inner packets, so that they prove the path for these.

const (
	magic          = "shoal-tcp1"
	signingPurpose = "plain TCP"
)

// request asks for an outer connection. Without a Network it only asks to be listened to: see [watch].
type request struct {
	From string `json:"from"` // IDs of nodes
	To   string `json:"to"`
	// Outer is where the connection was before this message. It makes a copy useless on any other connection, and
	// shows a proxy or a firewall that changes sequence numbers.
	Outer plaintcp.Position `json:"outer"`

	Network string            `json:"network,omitempty"`
	Src     netip.AddrPort    `json:"src,omitzero"`
	Dst     netip.AddrPort    `json:"dst,omitzero"`
	Inner   plaintcp.Position `json:"inner,omitzero"`
	Secret  uint32            `json:"secret,omitempty"`
	// Reuse proposes that of plaintcp.Terms. An answer agrees, unless it is from a version without that.
	Reuse bool `json:"reuse,omitempty"`
}

// sound reports whether a request describes an inner connection that the programs can carry.
func (r request) sound() bool {
	src, dst := r.Src.Addr(), r.Dst.Addr()
	plain := func(a netip.Addr) bool { return a.IsValid() && !a.Is4In6() && a.Zone() == "" }
	return plain(src) && plain(dst) && src.Is6() == dst.Is6() && r.Inner.Size >= plaintcp.MinSize && r.Inner.Size <= plaintcp.MaxSize
}

type signedRequest struct {
	Request   []byte `json:"request"`
	Signature []byte `json:"signature"`
}

type answer struct {
	Refusal failure `json:"refusal,omitempty"`
	Reuse   bool    `json:"reuse,omitempty"`
}

var errStranger = errors.New("no message of a node")

func sign(key crypto.Signer, r request) (s signedRequest, err error) {
	if s.Request, err = json.Marshal(r); err == nil {
		s.Signature, err = peer.Sign(key, signingPurpose, s.Request)
	}
	return s, err
}

// verify returns the request if its sender has signed it. keyOf returns a node's public key, or nil.
func (s signedRequest) verify(keyOf func(node string) []byte) (r request, err error) {
	if json.Unmarshal(s.Request, &r) != nil {
		return request{}, errStranger
	}
	if key, err := peer.ParsePublic(keyOf(r.From)); err != nil || !key.Verify(signingPurpose, s.Request, s.Signature) {
		return request{}, errStranger
	}
	return r, nil
}

// write sends a message of at least size bytes.
func write(w io.Writer, message any, size int) error {
	text, err := json.Marshal(message)
	if err != nil {
		return err
	}
	text = append(text, bytes.Repeat([]byte{' '}, max(size-len(text), 0))...)
	_, err = w.Write(append(binary.BigEndian.AppendUint16([]byte(magic), uint16(len(text))), text...))
	return err
}

// read reads a message, and returns its length.
func read(r io.Reader, message any) (int, error) {
	head := make([]byte, len(magic)+2)
	if _, err := io.ReadFull(r, head); err != nil {
		return 0, err
	} else if !bytes.HasPrefix(head, []byte(magic)) {
		return 0, errStranger
	}
	text := make([]byte, binary.BigEndian.Uint16(head[len(magic):]))
	if _, err := io.ReadFull(r, text); err != nil {
		return 0, err
	} else if json.Unmarshal(text, message) != nil {
		return 0, errStranger
	}
	return len(head) + len(text), nil
}
