package routecerts

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"path"
	"regexp"
	"strings"

	"github.com/mholt/acmez/v3/acme"

	"github.com/shoalnet/shoal/internal/base/textfile"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

var unsafeInName = regexp.MustCompile(`[^\w@.-]`)

// accountFiles returns the names of an account's registration and key. They are those of certmagic, which has stored
// the accounts of clusters below feature level 17.
func accountFiles(settings spec.Issuer) (registration, key string) {
	safe := func(name string) string {
		name = strings.NewReplacer(" ", "_", "+", "_plus_", "*", "wildcard_", ":", "-", "..", "").Replace(strings.ToLower(name))
		return unsafeInName.ReplaceAllString(name, "")
	}
	ca := settings.Directory
	if u, err := url.Parse(ca); err == nil {
		ca = strings.TrimSuffix(u.Host+"-"+strings.Trim(strings.ReplaceAll(u.Path, "/", "-"), "-"), "-")
	}
	email := cmp.Or(settings.Email, "default")
	user, _, _ := strings.Cut(email, "@")
	if settings.EABKeyID != "" {
		email += "-" + settings.EABKeyID // another binding needs another account
	}
	file := path.Join("acme", safe(ca), "users", safe(email), safe(user))
	return file + ".json", file + ".key"
}

// secret returns the content of a secret, or nil.
func (k *Keeper) secret(name string) (data []byte) {
	k.cfg.Read(func(st *state.State) { data, _ = st.SecretData(name) })
	return data
}

// macKey returns the key of an external account binding in the encoding of ACME. CAs show it in several.
func macKey(secret []byte) (string, error) {
	text := textfile.Decode(secret)
	text = strings.NewReplacer("+", "-", "/", "_").Replace(strings.TrimRight(strings.TrimSpace(text), "="))
	if text == "" || strings.ContainsAny(text, "@.") || unsafeInName.MatchString(text) {
		return "", errors.New("it must have only the MAC key, in base64")
	}
	return text, nil
}

// account returns the cluster's account at the CA, and registers one unless it has another than the one named lost.
func (s *session) account(ctx context.Context, lost string) (a acme.Account, err error) {
	select {
	case s.k.registering <- struct{}{}:
		defer func() { <-s.k.registering }()
	case <-ctx.Done():
		return a, ctx.Err()
	}
	var files map[string][]byte
	s.k.cfg.Read(func(st *state.State) { files = st.ACMEFiles() })
	registration, keyFile := accountFiles(s.settings)
	if json.Unmarshal(files[registration], &a) == nil && a.Location != lost {
		if a.PrivateKey, err = readKey(files[keyFile]); err == nil {
			return a, nil
		}
	}
	// The key is stored first. With it, the CA returns the same account to a leader that registers again.
	key, err := readKey(files[keyFile])
	if err != nil {
		var text []byte
		if key, text, err = newKey(); err != nil {
			return a, err
		}
		if err := s.k.storeFile(ctx, keyFile, text); err != nil {
			return a, err
		}
	}
	if a, err = s.register(ctx, acme.Account{PrivateKey: key, TermsOfServiceAgreed: true}); err != nil {
		return a, err
	}
	text, err := json.Marshal(a)
	return a, cmp.Or(err, s.k.storeFile(ctx, registration, text))
}

func (s *session) register(ctx context.Context, a acme.Account) (acme.Account, error) {
	if s.settings.Email != "" {
		a.Contact = []string{"mailto:" + s.settings.Email}
	}
	if id := s.settings.EABKeyID; id != "" {
		key, err := macKey(s.k.secret(s.settings.EABSecret))
		if err != nil {
			return a, ownError{fmt.Errorf("secret %s: %w", s.settings.EABSecret, err)}
		}
		if err := a.SetExternalAccountBinding(ctx, s.Client, acme.EAB{KeyID: id, MACKey: key}); err != nil {
			return a, err
		}
	}
	return s.NewAccount(ctx, a)
}

func (k *Keeper) storeFile(ctx context.Context, name string, data []byte) error {
	return k.propose(ctx, state.ChangeCertificates{File: &state.ACMEFile{Key: name, Value: data}})
}
