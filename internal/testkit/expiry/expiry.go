// Package expiry makes a node's certificate expire, without a change of any clock.
package expiry

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"time"

	"github.com/shoalnet/shoal/internal/base/durable"
	"github.com/shoalnet/shoal/internal/control"
	"github.com/shoalnet/shoal/internal/peer"
)

// Expire replaces the certificate in a data directory with one that ended ten days ago. The node's agent must not run.
// snapshot is one of its cluster.
func Expire(snapshot []byte, dataDir string) error {
	_, st, err := control.ReadSnapshot(snapshot)
	if err != nil {
		return err
	}
	root, err := control.Signer(st.Trust())
	if err != nil {
		return err
	}
	file, err := os.ReadFile(peer.Path(dataDir))
	if err != nil {
		return err
	}
	key, rest := pem.Decode(file)
	own, rest := pem.Decode(rest)
	if own == nil {
		return fmt.Errorf("%s has no certificate", peer.Path(dataDir))
	}
	cert, err := x509.ParseCertificate(own.Bytes)
	if err != nil {
		return err
	}
	cert.NotAfter = time.Now().AddDate(0, 0, -10)
	cert.NotBefore = cert.NotAfter.Add(-peer.CertificateLife)
	own.Bytes, err = x509.CreateCertificate(rand.Reader, cert, root.Cert, cert.PublicKey, root.Key)
	if err != nil {
		return err
	}
	return durable.WriteTwice(peer.Path(dataDir), append(append(pem.EncodeToMemory(key), pem.EncodeToMemory(own)...), rest...))
}
