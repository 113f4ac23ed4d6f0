package certpem

import (
	"bytes"
	"crypto/tls"
	"encoding/pem"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// maxPairs limits how many keys of one file are used, because each is compared with all its certificates.
const maxPairs = 4

// Pairs returns each host certificate of a file with its own chain and key, in the file's order. A file can have several,
// such as one for ECDSA and one for RSA. The first certificate goes with the first key, and is always returned, unchecked.
func Pairs(c spec.Certificate) []spec.Certificate {
	keys := blocks(c.Key)
	if len(keys) < 2 {
		return []spec.Certificate{c}
	}
	first, further := keys[0], keys[1:min(len(keys), maxPairs)]
	var pairs []spec.Certificate
	var issuers [][]byte
	for i, cert := range blocks(c.Chain) {
		if i == 0 {
			pairs = append(pairs, spec.Certificate{Chain: cert, Key: first})
		} else if k := slices.IndexFunc(further, func(key []byte) bool { return startsPair(cert, key, pairs[0].Chain) }); k >= 0 {
			pairs = append(pairs, spec.Certificate{Chain: cert, Key: further[k]})
			further = slices.Delete(further, k, k+1)
		} else {
			last := &pairs[len(pairs)-1]
			last.Chain, issuers = append(last.Chain, cert...), append(issuers, cert)
		}
	}
	if len(pairs) < 2 {
		return []spec.Certificate{c}
	}
	for i, p := range pairs {
		pairs[i].Chain = complete(p.Chain, issuers)
	}
	return pairs
}

// startsPair reports whether a certificate is a host's, and has a key. The issuer of the first chain is no host's.
func startsPair(cert, key, firstChain []byte) bool {
	leaf, err := Leaf(cert)
	if err != nil || len(leaf.DNSNames) == 0 {
		return false
	}
	if first, err := Leaf(firstChain); err == nil && !selfIssued(first) && bytes.Equal(first.RawIssuer, leaf.RawSubject) {
		return false
	}
	_, err = tls.X509KeyPair(cert, key)
	return err == nil
}

// complete appends the issuers that a chain names and lacks. A file may list shared issuers only once.
func complete(chain []byte, issuers [][]byte) []byte {
	have, bySubject := blocks(chain), map[string][][]byte{}
	for _, cert := range issuers {
		if c, err := Leaf(cert); err == nil && !bytes.Contains(chain, cert) {
			bySubject[string(c.RawSubject)] = append(bySubject[string(c.RawSubject)], cert)
		}
	}
	for i := 0; i < len(have); i++ {
		if c, err := Leaf(have[i]); err == nil && !selfIssued(c) {
			have = append(have, bySubject[string(c.RawIssuer)]...)
			delete(bySubject, string(c.RawIssuer))
		}
	}
	return slices.Concat(have...)
}

// blocks returns each block of a PEM file as a file of its own.
func blocks(data []byte) (all [][]byte) {
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		all = append(all, pem.EncodeToMemory(block))
	}
	return all
}
