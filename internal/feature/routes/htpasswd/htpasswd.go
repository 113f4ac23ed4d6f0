// Package htpasswd reads the users of a route's basic auth, and checks their passwords.
package htpasswd

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	lru "github.com/hashicorp/golang-lru/v2"
	hashes "github.com/tg123/go-htpasswd"

	"github.com/shoalnet/shoal/internal/base/textfile"
)

// Limits of the work for one password, which all routes share.
const (
	maxCost     = 14 // of bcrypt
	maxRounds   = 1_000_000
	maxPassword = 256  // bytes
	remembered  = 1024 // logins that need no hashing
)

// Users are the lines of a file. Their methods may be called from any goroutine.
type Users struct {
	byName map[string]hashes.EncodedPasswd
	some   hashes.EncodedPasswd // an unknown user's password is compared with it, so both take the same time
	known  *lru.Cache[[sha256.Size]byte, struct{}]
}

// Parse reads lines of NAME:HASH.
func Parse(data []byte) (_ *Users, err error) {
	u := &Users{byName: map[string]hashes.EncodedPasswd{}}
	for i, line := range strings.Split(textfile.Decode(data), "\n") {
		if line = strings.TrimFunc(line, invisible); line == "" || line[0] == '#' {
			continue
		}
		name, rest, _ := strings.Cut(line, ":")
		if !utf8.ValidString(name) {
			return nil, fmt.Errorf("line %d: the name is not UTF-8 text: save the file as UTF-8", i+1)
		}
		hash, _, _ := strings.Cut(rest, ":") // a comment may follow
		if u.some, err = parseHash(hash); err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
		u.byName[name] = u.some
	}
	if u.some == nil {
		return nil, errors.New("it has no user: add one with 'htpasswd -nB NAME'")
	}
	u.known, err = lru.New[[sha256.Size]byte, struct{}](remembered)
	return u, err
}

// invisible reports whether an editor shows nothing for a character.
func invisible(r rune) bool { return unicode.IsSpace(r) || !unicode.IsGraphic(r) }

var (
	bcryptForm = regexp.MustCompile(`^\$2[abxy]\$(\d\d)\$[./A-Za-z0-9]{53}$`)
	cryptForm  = regexp.MustCompile(`^\$[56]\$(?:rounds=(\d+)\$)?[^$]{1,16}\$[./A-Za-z0-9]{43,86}$`)
	md5Form    = regexp.MustCompile(`^\$(?:apr1|1)\$[^$]{0,8}\$[./A-Za-z0-9]{22}$`)
)

// parseHash never quotes the hash, which may be a password.
func parseHash(hash string) (parsed hashes.EncodedPasswd, err error) {
	exceeds := func(m []string, most int) bool {
		n, _ := strconv.Atoi(m[1]) // it is the largest int for too many digits
		return n > most
	}
	switch b, c := bcryptForm.FindStringSubmatch(hash), cryptForm.FindStringSubmatch(hash); {
	case b != nil && exceeds(b, maxCost), c != nil && exceeds(c, maxRounds):
		return nil, fmt.Errorf("its hash is too slow: use a cost of up to %d, or up to %d rounds", maxCost, maxRounds)
	case b != nil:
		parsed, err = hashes.AcceptBcrypt(hash)
	case c != nil:
		parsed, err = hashes.AcceptCryptSha(hash)
	case md5Form.MatchString(hash):
		parsed, err = hashes.AcceptMd5(hash)
	default:
		parsed, err = hashes.AcceptSha(hash)
	}
	if parsed == nil || err != nil {
		return nil, errors.New("it is not NAME:HASH with bcrypt, MD5 or SHA: make it with 'htpasswd -nB NAME', " +
			"and don't double its dollar signs")
	}
	return parsed, nil
}

// hashing keeps guessed passwords from using all cores.
var hashing = make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))

// Match reports whether a user has a password. It returns false if ctx ends first.
func (u *Users) Match(ctx context.Context, name, password string) bool {
	key := sha256.Sum256([]byte(name + ":" + password))
	if _, ok := u.known.Get(key); ok || len(password) > maxPassword {
		return ok
	}
	select {
	case hashing <- struct{}{}:
		defer func() { <-hashing }()
	case <-ctx.Done():
		return false
	}
	hash := u.byName[name]
	if hash == nil {
		u.some.MatchesPassword(password)
		return false
	}
	if !u.known.Contains(key) && !hash.MatchesPassword(password) {
		return false
	}
	u.known.Add(key, struct{}{})
	return true
}
