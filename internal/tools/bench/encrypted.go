package main

import (
	"crypto/aes"
	"crypto/cipher"
	"errors"
	"fmt"
	"time"

	"golang.org/x/crypto/chacha20poly1305"
)

// kernelTunnel connects two ends by the kernel's WireGuard. The devices end with their namespaces.
func kernelTunnel(a, b tunnelEnd) error {
	for _, ends := range [][2]tunnelEnd{{a, b}, {b, a}} {
		if err := ip(fmt.Sprintf("-n %s link add %s type wireguard", ends[0].at, ends[0].device())); err != nil {
			return err
		}
		if err := ends[0].configure(ends[1]); err != nil {
			return err
		}
	}
	return nil
}

// measureCiphers times Go's code for the ciphers of WireGuard and of Swarm's IPsec, on data of a packet's size.
func (a *apps) measureCiphers() error {
	const chacha, gcm, size, packets = "ChaCha20-Poly1305", "AES-128-GCM", 1400, 20000
	block, err1 := aes.NewCipher(make([]byte, 16))
	ofIPsec, err2 := cipher.NewGCM(block)
	ofWireGuard, err3 := chacha20poly1305.New(make([]byte, chacha20poly1305.KeySize))
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	ciphers := map[string]cipher.AEAD{chacha: ofWireGuard, gcm: ofIPsec}
	rows, err := a.measure(a.rounds, []way{{name: chacha}, {name: gcm}}, probe{[]string{"1,400 bytes at a time"}, func(w way) ([]float64, error) {
		c := ciphers[w.name]
		data, nonce, start := make([]byte, size, size+c.Overhead()), make([]byte, c.NonceSize()), time.Now()
		for range packets {
			if _, err := c.Open(data[:0], nonce, c.Seal(data[:0], nonce, data, nil), nil); err != nil {
				return nil, err
			}
		}
		return []float64{time.Since(start).Seconds() * 1e9 / (size * packets)}, nil
	}})
	if err == nil {
		a.got.printRatios("seconds to encrypt and decrypt 1 GB", rows, gcm, [2]string{chacha, gcm})
	}
	return err
}
