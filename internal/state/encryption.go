package state

import (
	"errors"
	"fmt"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// SetEncryption is a step of the rotation of encrypted networks' keys. Package control says
// when each is due.
type SetEncryption struct {
	Was  spec.Encryption `json:"was,omitzero" level:"6"` // refused with ErrConflict if it is another
	Next spec.Encryption `json:"next,omitzero" level:"6"`
}

// encrypt decides whether a new network is encrypted.
func (s *State) encrypt(n *spec.Network) error {
	asked, given, err := spec.ParseEncrypted(n.Options)
	if err != nil {
		return err
	}
	n.Encrypted, n.Encrypting, n.Converted = asked, "", false
	n.Decrypting, n.Opened, n.OwnEncryption = "", false, false
	all := s.Encryption().All
	switch {
	case asked && n.Driver == spec.DriverBridge:
		return fmt.Errorf("driver %s is for one node, so there is nothing to encrypt: omit the option %s", n.Driver, spec.OptEncrypted)
	case n.Driver == spec.DriverBridge || n.OnLAN() || !s.cluster.Encrypt && all == "":
	case given && !asked && s.rules < levels.V1_2: // since then, the cluster's setting wins
		return errors.New("this cluster encrypts all networks ('shoal init --encrypt')")
	case !asked && (all == spec.EncryptAccept || all == spec.EncryptReturn): // it isn't known yet whether WireGuard works
		n.Encrypting, n.Converted = spec.EncryptAccept, true
	case !asked && s.Encryption().Off == spec.DecryptTry: // nor whether plain VXLAN does
		n.Encrypted, n.Decrypting = true, spec.DecryptTry
	default:
		n.Encrypted = true
	}
	return nil
}

// beginEncryption has the nodes make their first keys, if they have none.
func (s *State) beginEncryption(now int64) {
	if t := s.trust.clone(); t != nil && (!t.Encryption.On() || t.Encryption.PlainRelay) {
		if t.Encryption.PlainRelay = false; !t.Encryption.On() {
			e := &t.Encryption
			e.Keep, e.Use, e.Newest, e.Since = 1, 1, 1, now
		}
		s.trust, s.changed = t, s.index
	}
}

// encryptAlone encrypts a cluster of one node, with the networks that it has. No packet crosses nodes yet, so that takes
// no steps.
func (s *State) encryptAlone(now int64) {
	s.cluster.Encrypt = true
	for _, w := range s.networks {
		if w.Driver == spec.DriverOverlay && !w.Encrypted {
			w.Encrypted, w.Encrypting, w.Version = true, "", s.index
		}
	}
	s.beginEncryption(now)
}

// Encryption tells which keys encrypted networks use.
func (s *State) Encryption() spec.Encryption {
	if s.trust == nil {
		return spec.Encryption{}
	}
	return s.trust.Encryption
}

func (s *State) setEncryption(c *SetEncryption) Result {
	t := s.trust.clone()
	if t == nil || !t.Encryption.On() {
		return Result{Err: failf(ErrInvalid, "the cluster has no encrypted networks, so there are no keys to rotate: "+
			"create one with %s", advice.CreateEncrypted.For())}
	}
	was, next := t.Encryption, c.Next
	if was != c.Was {
		return Result{Err: failf(ErrConflict, "the keys of encrypted networks are being rotated already")}
	}
	if next.Keep < was.Keep || next.Use < was.Use || next.Newest < was.Newest || next.Keep > next.Use || next.Use > next.Newest || next.Newest > next.Keep+1 {
		return Result{Err: failf(ErrInvalid, "keys of encrypted networks: %+v can't follow %+v", next, was)}
	}
	t.Encryption = next
	s.trust, s.changed = t, s.index
	switch {
	case next.Newest != was.Newest:
		s.event("cluster", "encryption-rotate", s.cluster.ID, s.cluster.ID)
	case next.Use != was.Use:
		s.event("cluster", "encryption-rotated", s.cluster.ID, s.cluster.ID)
	}
	return Result{}
}

const encryptionRulePrefix = "WireGuard, which encrypted network "

// unencrypted tells why no node can have a task of an encrypted network.
func (p *planner) unencrypted(unmet string) string {
	why := "upgrade shoal on the nodes, and run 'modprobe wireguard'"
	for _, n := range p.nodes {
		if n.EncryptsWhy != "" {
			why = "on " + n.Name + ", " + n.EncryptsWhy
			break
		}
	}
	return fmt.Sprintf("no node has %s: %s", unmet, why)
}

func reason(why string) string {
	if why == "" {
		return ""
	}
	return ": " + why
}

// encryptionRule is the rule that a task's encrypted networks bring.
func (s *State) encryptionRule(nets []spec.NetworkAttachment) (rule, bool) {
	for _, a := range nets {
		if n := s.networks[a.Network]; n != nil && n.SendsEncrypted() {
			return rule{name: encryptionRulePrefix + n.Name + " needs", needs: needsWireGuard, mend: "run 'modprobe wireguard' on a node", fits: func(n spec.Node) bool { return n.Encrypts }}, true
		}
	}
	return rule{}, false
}
