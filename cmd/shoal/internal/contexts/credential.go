package contexts

import (
	"bytes"
	"compress/zlib"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/textfile"
)

// A credential is a whole context in one value, for machines that keep nothing between their runs.

const (
	credentialPrefix = "SHOAL-CREDENTIAL-"
	maxCredential    = 64 << 10 // bytes, as text and unpacked
)

// CredentialName stands for a credential in messages, which must never have its text.
const CredentialName = "(credential)"

// NewCredential returns a context with a new key, and the request that has the managers sign it.
func NewCredential(addrs []string) (_ *Context, csr []byte, err error) {
	c := &Context{Addrs: addrs}
	csr, err = c.newKey()
	return c, csr, err
}

// Credential returns the text of a context from NewCredential, given the managers' answer.
func (c *Context) Credential(login *shoalv1.Login) string {
	c.take(login)
	var packed bytes.Buffer
	w := zlib.NewWriter(&packed) // its checksum reveals a changed value
	_ = json.NewEncoder(w).Encode(c)
	_ = w.Close() // a buffer takes all
	return credentialPrefix + base64.RawURLEncoding.EncodeToString(packed.Bytes())
}

// IsCredential reports whether a text is meant as a credential.
func IsCredential(text string) bool {
	return strings.Contains(strings.ToUpper(text), credentialPrefix) && len(text) > 100
}

// ParseCredential reads a credential, also one that was wrapped or is in quotes.
func ParseCredential(text string) (*Context, error) {
	text = strings.Trim(strings.Join(strings.Fields(textfile.Decode([]byte(text))), ""), `"'`)
	c := &Context{Name: CredentialName}
	body, ok := strings.CutPrefix(text, credentialPrefix)
	packed, err := base64.RawURLEncoding.DecodeString(body)
	var r io.Reader
	var plain []byte
	if err == nil {
		r, err = zlib.NewReader(bytes.NewReader(packed))
	}
	if err == nil {
		plain, err = io.ReadAll(io.LimitReader(r, maxCredential))
	}
	if !ok || err != nil || json.Unmarshal(plain, c) != nil || len(c.Key) == 0 {
		return nil, errors.New("the credential is cut or changed: copy the whole line that begins with " + credentialPrefix)
	}
	c.SSH, c.Docker = nil, false // a value must not start programs or write files
	return c, nil
}

// Label returns what messages call the context that a flag or a variable names.
func Label(ref string) string {
	if IsCredential(ref) {
		return CredentialName
	}
	return ref
}

// Open returns the context that a flag or a variable names: a saved one, a credential, or a file with a credential.
func Open(ref string) (*Context, error) {
	if IsCredential(ref) {
		return ParseCredential(ref)
	}
	if !strings.ContainsAny(ref, `/\`) {
		c, err := Load(ref)
		if _, statErr := os.Stat(ref); errors.Is(err, os.ErrNotExist) && statErr == nil {
			err = fmt.Errorf("%w; for the file with that name, write ./%s", err, ref)
		}
		return c, err
	}
	f, err := os.Open(ref)
	if err != nil {
		return nil, fmt.Errorf("read the credential: %w", err)
	}
	defer func() { _ = f.Close() }()
	b, err := io.ReadAll(io.LimitReader(f, maxCredential))
	if err != nil {
		return nil, fmt.Errorf("read the credential: %w", err)
	}
	c, err := ParseCredential(string(b))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", ref, err)
	}
	return c, nil
}
