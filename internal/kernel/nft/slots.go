package nft

import (
	"crypto/sha256"
	"encoding/binary"
	"net/netip"
)

// Share is an address and its weight among others, at least 1.
type Share struct {
	Addr   netip.Addr
	Weight int
}

// Slots gives each address slots of a [Balancer] in proportion to its weight. All nodes make
// the same of the same shares in the same order. For [ByClient], few clients get another address
// when an address comes or goes.
func Slots(pick Pick, shares []Share) []netip.Addr {
	if pick == ByClient {
		return hashed(shares)
	}
	total := 0
	for _, s := range shares {
		total += s.Weight
	}
	// Each gains its weight in each step, and the richest pays for the slot: so the slots of an
	// address are spread evenly.
	out, have := make([]netip.Addr, 0, total), make([]int, len(shares))
	for range total {
		best := 0
		for i, s := range shares {
			if have[i] += s.Weight; have[i] > have[best] {
				best = i
			}
		}
		have[best] -= total
		out = append(out, shares[best].Addr)
	}
	return out
}

// hashSizes are numbers of slots for clients' hashes: primes, as hashed needs. With several slots
// for each address, the shares come out right.
var hashSizes = []int{4093, 65521}

// hashed fills a table as Google's Maglev does (NSDI 2016, section 3.4): each address has an order
// of its own in which it wants the slots, and by turns each takes the next one that is free.
func hashed(shares []Share) []netip.Addr {
	total := 0
	for _, s := range shares {
		total += s.Weight
	}
	if total == 0 {
		return nil
	}
	size := hashSizes[0]
	if total > size/2 {
		size = hashSizes[1]
	}
	out, next, step := make([]netip.Addr, size), make([]int, len(shares)), make([]int, len(shares))
	for i, s := range shares {
		h := sha256.Sum256(s.Addr.AsSlice())
		next[i] = int(binary.BigEndian.Uint32(h[:]) % uint32(size))
		step[i] = 1 + int(binary.BigEndian.Uint32(h[4:])%uint32(size-1))
	}
	for left := size; ; {
		for i, s := range shares {
			for range s.Weight {
				for out[next[i]].IsValid() {
					next[i] = (next[i] + step[i]) % size
				}
				out[next[i]] = s.Addr
				if left--; left == 0 {
					return out
				}
			}
		}
	}
}
