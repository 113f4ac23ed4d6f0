package spec

import (
	"bytes"
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
)

// OptEncrypted is the key of Network.Options, as in Docker, that encrypts a network's traffic
// between nodes; see Network.Encrypted. It needs no value.
const OptEncrypted = "encrypted"

// ParseEncrypted returns what the driver options of a network say of its encryption. given is
// false if they say nothing.
func ParseEncrypted(opts map[string]string) (encrypted, given bool, err error) {
	v, ok := opts[OptEncrypted]
	if !ok || v == "" {
		return ok, ok, nil
	}
	if encrypted, err = strconv.ParseBool(v); err != nil {
		return false, true, fmt.Errorf("option %s=%s: want true or false", OptEncrypted, v)
	}
	return encrypted, true, nil
}

// DefaultEncryptionPort is the first of the two UDP ports of a node's WireGuard devices. It
// follows gossip's, so that one range in a firewall covers both.
const DefaultEncryptionPort = 7947

// Encryption tells which generations of WireGuard keys the cluster has. Each generation is a
// WireGuard device on each node. A device is never given another key: so no session ends when
// keys are rotated, and packets move to the device of the new generation once all nodes have it.
type Encryption struct {
	Keep   uint64 `json:"keep,omitempty" level:"6"`   // the oldest generation that nodes still receive with
	Use    uint64 `json:"use,omitempty" level:"6"`    // the one that nodes send with
	Newest uint64 `json:"newest,omitempty" level:"6"` // at most Use + 1
	Since  int64  `json:"since,omitempty" level:"6"`  // when Use or Newest last changed; Unix milliseconds
	// Converts is set if a network is Converted or Opened, or has steps to take.
	Converts bool `json:"converts,omitempty" level:"20"`
	// PlainRelay is set while the keys are only for networks that send plain packets. See View.RelayNetwork.
	PlainRelay bool `json:"plain_relay,omitempty" level:"20"`
	// All is the step of a cluster that began unencrypted, and encrypts all networks: EncryptAccept to EncryptDone.
	// AllVersion is the Raft index of the cluster's last step in either direction.
	All        string `json:"all,omitempty" level:"20"`
	AllVersion uint64 `json:"all_version,omitempty" level:"20"`
	// Planned is set during EncryptTry.
	Planned bool `json:"planned,omitempty" level:"30"`
	// Off is the step of a cluster that turns encryption off, like DecryptTry. All is empty then.
	Off string `json:"off,omitempty" level:"30"`
	// FromInit is set from DecryptTry until DecryptAccept if the cluster was created encrypted. Opened is Network.Opened of
	// its probes.
	FromInit bool `json:"from_init,omitempty" level:"30"`
	Opened   bool `json:"opened,omitempty" level:"30"`
}

// On reports whether the cluster has encrypted networks.
func (e Encryption) On() bool { return e.Use > 0 }

// EncryptionKey is the public half of a key that a node made for one generation.
type EncryptionKey struct {
	Generation uint64 `json:"generation,omitempty" level:"6"`
	Public     []byte `json:"public,omitempty" level:"6"` // Curve25519, 32 bytes
	Port       int    `json:"port,omitempty" level:"6"`   // UDP
}

// EncryptionKeySize is the length of a public key in bytes.
const EncryptionKeySize = 32

// MaxEncryptionKeys is how many generations a node has at a time.
const MaxEncryptionKeys = 2

// ValidateEncryptionKeys reports what is wrong with the keys that a node announces.
func ValidateEncryptionKeys(ks []EncryptionKey) error {
	if len(ks) > MaxEncryptionKeys {
		return fmt.Errorf("%d public keys for encrypted networks: the maximum is %d", len(ks), MaxEncryptionKeys)
	}
	for i, k := range ks {
		if len(k.Public) != EncryptionKeySize || bytes.Equal(k.Public, make([]byte, EncryptionKeySize)) || k.Port < 1 || k.Port > 65535 || k.Generation == 0 {
			return fmt.Errorf("public key %d for encrypted networks is invalid: want %d bytes, a generation and a port", i+1, EncryptionKeySize)
		}
		if slices.ContainsFunc(ks[:i], func(o EncryptionKey) bool {
			return o.Generation%MaxEncryptionKeys == k.Generation%MaxEncryptionKeys || bytes.Equal(o.Public, k.Public)
		}) {
			return fmt.Errorf("public key %d for encrypted networks is there twice", i+1)
		}
	}
	return nil
}

// SameEncryptionKeys compares two lists of keys.
func SameEncryptionKeys(a, b []EncryptionKey) bool {
	return slices.EqualFunc(a, b, func(a, b EncryptionKey) bool {
		return a.Generation == b.Generation && a.Port == b.Port && bytes.Equal(a.Public, b.Public)
	})
}

// PeerKey is an EncryptionKey of a Peer, as a comparable value. Generation 0: none.
type PeerKey struct {
	Generation uint64
	Public     [EncryptionKeySize]byte
	Port       int
}

// PeerKeys are a node's keys, by generation modulo MaxEncryptionKeys.
type PeerKeys [MaxEncryptionKeys]PeerKey

// Of returns the key of a generation.
func (ks PeerKeys) Of(generation uint64) (PeerKey, bool) {
	k := ks[generation%MaxEncryptionKeys]
	return k, k.Generation == generation && generation > 0
}

// ToPeerKeys converts valid keys.
func ToPeerKeys(ks []EncryptionKey) (out PeerKeys) {
	for _, k := range ks {
		if len(k.Public) == EncryptionKeySize {
			out[k.Generation%MaxEncryptionKeys] = PeerKey{k.Generation, [EncryptionKeySize]byte(k.Public), k.Port}
		}
	}
	return out
}

// Keys is the inverse of ToPeerKeys, by generation.
func (ks PeerKeys) Keys() (out []EncryptionKey) {
	for _, k := range ks {
		if k.Generation > 0 {
			out = append(out, EncryptionKey{k.Generation, k.Public[:], k.Port})
		}
	}
	slices.SortFunc(out, func(a, b EncryptionKey) int { return cmp.Compare(a.Generation, b.Generation) })
	return out
}

// EncryptedPrefix has the addresses that nodes have inside of WireGuard. They are of the range
// that no network may have (RFC 1112, section 4), and the node has no other way to them: what
// can't be encrypted is unreachable.
var EncryptedPrefix = netip.MustParsePrefix("240.83.0.0/16")

// EncryptedAddr is a node's address inside of WireGuard, by its number, for one generation of
// keys. The prefix is that of all nodes, which WireGuard's device of that generation has.
func EncryptedAddr(number int, generation uint64) netip.Prefix {
	base := netip.AddrFrom4([4]byte{240, 83, byte(generation % MaxEncryptionKeys * 64), 0})
	return netip.PrefixFrom(addToV4(base, uint32(number)), 18)
}

// EncryptedNode returns the number of the node that has an address inside of WireGuard.
func EncryptedNode(a netip.Addr) (number int, ok bool) {
	if !EncryptedPrefix.Contains(a) && !EncryptedPrefix6.Contains(a) {
		return 0, false
	}
	b := a.As16()
	number = int(b[14]&63)<<8 | int(b[15])
	return number, b[14] < 128 && number >= 1 && number <= MaxNodes
}

// EncryptedVNI and a network's VNI are the number that its packets have if it is encrypted. So
// one rule tells them from others, whichever networks there are. A Converted or Opened network keeps its number.
const EncryptedVNI = 0x530000

// WireVNI is the VXLAN network identifier in the network's packets.
func (n Network) WireVNI() uint32 {
	if n.Encrypted && !n.Converted || n.Opened {
		return EncryptedVNI | n.VNI
	}
	return n.VNI
}

// WireGuardOverhead is what WireGuard adds to a packet between nodes that have addresses of a's
// family, in bytes: 32 of its own, UDP (8) and the outer IP header.
func WireGuardOverhead(a netip.Addr) int {
	if a.Is6() {
		return 80
	}
	return 60
}

// Overhead is what the way to other nodes adds to a packet of the network, in bytes. a is an
// underlay address.
func (n Network) Overhead(a netip.Addr) int {
	if n.Converted && !InMesh(a) {
		return VXLANOverhead(a) + WireGuardOverhead(a)
	}
	if n.Encrypted {
		return VXLANOverhead4 + WireGuardOverhead(a)
	}
	return VXLANOverhead(a)
}
