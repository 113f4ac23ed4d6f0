package integration

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// savedContext is a part of a context's file.
type savedContext struct {
	Key, Certificate []byte
	file, text       string
}

func (l laptop) saved(context string) savedContext {
	l.Helper()
	c := savedContext{file: filepath.Join(".config", "shoal", "contexts", context+".json")}
	b, err := os.ReadFile(filepath.Join(l.home, c.file))
	if err == nil {
		c.text, err = string(b), json.Unmarshal(b, &c)
	}
	if err != nil {
		l.Fatal(err)
	}
	return c
}

func (l laptop) certificate(context string) *x509.Certificate {
	l.Helper()
	cert, err := x509.ParseCertificate(l.saved(context).Certificate)
	if err != nil {
		l.Fatal(err)
	}
	return cert
}

// age makes a context's certificate older. Managers know a user by the key, so the laptop can sign it.
func (l laptop) age(context string, by time.Duration) {
	l.Helper()
	c, cert := l.saved(context), l.certificate(context)
	cert.NotBefore, cert.NotAfter = cert.NotBefore.Add(-by), cert.NotAfter.Add(-by)
	key, err := x509.ParsePKCS8PrivateKey(c.Key)
	if err != nil {
		l.Fatal(err)
	}
	older, err := x509.CreateCertificate(rand.Reader, cert, cert, cert.PublicKey, key)
	if err != nil {
		l.Fatal(err)
	}
	text := base64.StdEncoding.EncodeToString
	l.file(c.file, strings.Replace(c.text, text(c.Certificate), text(older), 1))
}
