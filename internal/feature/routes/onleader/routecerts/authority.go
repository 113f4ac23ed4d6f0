package routecerts

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"time"

	"github.com/shoalnet/shoal/internal/feature/routes/certpem"
	"github.com/shoalnet/shoal/internal/model/routing"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Lifetimes of the cluster's CA for routes, and of its certificates.
const (
	authorityLifetime = 20 * 365 * 24 * time.Hour
	leafLifetime      = 90 * 24 * time.Hour
	backdate          = 25 * time.Hour // for clients whose clocks are behind
)

// Authority returns the PEM certificate of the cluster's CA for routes, which it creates if there is none.
func (k *Keeper) Authority(ctx context.Context) ([]byte, error) {
	ca, err := k.authority(ctx)
	if err != nil {
		return nil, err
	}
	return ca.Chain, nil
}

func (k *Keeper) authority(ctx context.Context) (ca *spec.Certificate, err error) {
	var cluster state.Cluster
	k.cfg.Read(func(st *state.State) {
		ca = st.RouteAuthority()
		cluster, _ = st.Cluster()
	})
	if ca != nil {
		return ca, nil
	}
	ca, err = create(&x509.Certificate{
		Subject: pkix.Name{CommonName: "Shoal routes CA " + cluster.ID},
		IsCA:    true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}, authorityLifetime, nil)
	if err != nil {
		return nil, fmt.Errorf("create the cluster's CA for routes: %w", err)
	}
	if err := k.propose(ctx, state.ChangeCertificates{Authority: ca}); err != nil {
		return nil, err
	}
	k.cfg.Read(func(st *state.State) { ca = st.RouteAuthority() }) // another call may have come first
	return ca, nil
}

// sign returns a certificate of the cluster's CA.
func (k *Keeper) sign(ctx context.Context, host string) (*state.Issued, error) {
	ca, err := k.authority(ctx)
	if err != nil {
		return nil, err
	}
	name := host
	if host == routing.AnyHost {
		name = "any-host.invalid" // no certificate is valid for all names
	}
	c, err := create(&x509.Certificate{
		Subject: pkix.Name{Organization: []string{"Shoal route"}}, DNSNames: []string{name}, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}, leafLifetime, ca)
	if err != nil {
		return nil, fmt.Errorf("sign a certificate for %s: %w", host, err)
	}
	return issued(host, spec.IssuerCluster, *c)
}

// create returns a certificate with a new key. Without a CA, the certificate signs itself.
func create(template *x509.Certificate, lifetime time.Duration, ca *spec.Certificate) (*spec.Certificate, error) {
	key, keyPEM, err := newKey()
	if err != nil {
		return nil, err
	}
	parent, signer := template, key
	if ca != nil {
		if parent, err = certpem.Leaf(ca.Chain); err != nil {
			return nil, err
		}
		if signer, err = readKey(ca.Key); err != nil {
			return nil, err
		}
	}
	template.NotBefore, template.NotAfter = time.Now().Add(-backdate), time.Now().Add(lifetime)
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), signer)
	if err != nil {
		return nil, err
	}
	return &spec.Certificate{Chain: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), Key: keyPEM}, nil
}

func newKey() (crypto.Signer, []byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	der, err := x509.MarshalECPrivateKey(key)
	return key, pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der}), err
}

// readKey reads a key of newKey.
func readKey(text []byte) (crypto.Signer, error) {
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, errors.New("the stored key is missing or damaged")
	}
	return x509.ParseECPrivateKey(block.Bytes)
}

// maxChain is the size of the largest chain that is stored, in bytes.
const maxChain = 64 << 10

// issued checks a new certificate, and returns it as it is stored.
func issued(host, issuer string, c spec.Certificate) (*state.Issued, error) {
	if len(c.Chain) > maxChain {
		return nil, fmt.Errorf("its chain has %d bytes, and the limit is %d", len(c.Chain), maxChain)
	}
	leaf, err := certpem.Leaf(c.Chain)
	if err != nil {
		return nil, err
	}
	c.Hosts = []string{host}
	if err := certpem.Check(c, leaf.NotBefore); err != nil { // this machine's clock may be wrong
		return nil, err
	}
	return &state.Issued{
		Chain: c.Chain, Key: c.Key, Issuer: issuer,
		Expires: leaf.NotAfter.UnixMilli(), RenewFrom: renewFrom(leaf, time.Now()).UnixMilli(),
	}, nil
}
