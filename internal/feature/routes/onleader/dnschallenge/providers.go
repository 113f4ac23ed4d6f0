package dnschallenge

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/libdns/cloudflare"
	"github.com/libdns/libdns"
	"github.com/miekg/dns"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/base/textfile"
)

// updater sends signed updates to a name server (RFC 2136, RFC 8945).
type updater struct{ server, key, algorithm, secret string }

var (
	keyName      = regexp.MustCompile(`(?im)^\s*key\s+"?([^"\s{]+)`)
	keyAlgorithm = regexp.MustCompile(`(?i)\balgorithm\s+"?([\w.-]+)`)
	keySecret    = regexp.MustCompile(`(?i)\bsecret\s+"([^"]+)"`)
)

func newUpdater(server string, keyFile []byte) (provider, error) {
	text := textfile.Decode(keyFile)
	name, algorithm, secret := keyName.FindStringSubmatch(text), keyAlgorithm.FindStringSubmatch(text),
		keySecret.FindStringSubmatch(text)
	if name == nil || algorithm == nil || secret == nil {
		return nil, errors.New("it has no TSIG key: use the output of 'tsig-keygen NAME'")
	}
	u := updater{server, dns.CanonicalName(name[1]), dns.CanonicalName(algorithm[1]), secret[1]}
	if !slices.Contains([]string{dns.HmacSHA1, dns.HmacSHA224, dns.HmacSHA256, dns.HmacSHA384, dns.HmacSHA512}, u.algorithm) {
		return nil, errors.New("its algorithm is not supported: use hmac-sha256")
	}
	if _, err := base64.StdEncoding.DecodeString(u.secret); err != nil {
		return nil, errors.New("its key is not in base64: use the output of 'tsig-keygen NAME'")
	}
	return u, nil
}

func (u updater) add(ctx context.Context, r record) error { return u.send(ctx, r, (*dns.Msg).Insert) }
func (u updater) remove(ctx context.Context, r record) error {
	return u.send(ctx, r, (*dns.Msg).Remove)
}

func (u updater) send(ctx context.Context, r record, change func(*dns.Msg, []dns.RR)) error {
	const clockSkew = 300 // seconds
	m := new(dns.Msg).SetUpdate(r.zone)
	change(m, []dns.RR{&dns.TXT{
		Hdr: dns.RR_Header{Name: r.name, Rrtype: dns.TypeTXT, Class: dns.ClassINET, Ttl: ttl}, Txt: []string{r.value},
	}})
	m.SetTsig(u.key, u.algorithm, clockSkew, time.Now().Unix())
	client := dns.Client{Net: "tcp", Timeout: 10 * time.Second, TsigSecret: map[string]string{u.key: u.secret}}
	answer, _, err := client.ExchangeContext(ctx, m, u.server)
	if answer != nil && answer.Rcode != dns.RcodeSuccess {
		return fmt.Errorf("%s answers %s: check that it has the key %s, and lets that key change TXT records of %s",
			u.server, dns.RcodeToString[answer.Rcode], u.key, r.zone)
	}
	return err
}

// cloudflareAPI changes the records of zones at Cloudflare.
type cloudflareAPI struct{ *cloudflare.Provider }

// apiToken matches one word of printable ASCII.
var apiToken = regexp.MustCompile(`^[!-~]+$`)

func newCloudflare(secret []byte) (provider, error) {
	if token := strings.TrimSpace(textfile.Decode(secret)); apiToken.MatchString(token) {
		return cloudflareAPI{&cloudflare.Provider{APIToken: token}}, nil
	}
	return nil, errors.New("it must have only an API token, with the permissions Zone:Read and DNS:Edit")
}

func (r record) relative() []libdns.Record {
	return []libdns.Record{libdns.TXT{Name: libdns.RelativeName(r.name, r.zone), TTL: ttl * time.Second, Text: r.value}}
}

func (c cloudflareAPI) add(ctx context.Context, r record) error {
	_, err := c.AppendRecords(ctx, r.zone, r.relative())
	if err != nil && recordExists.MatchString(err.Error()) { // an earlier leader has set it for the same order
		return nil
	}
	return err
}

// recordExists finds Cloudflare's codes for that, which the library passes on only as text.
var recordExists = regexp.MustCompile(`\b8105[78]\b`)

// remove repeats a call that has deleted nothing, because the library takes a failed lookup for an empty one.
func (c cloudflareAPI) remove(ctx context.Context, r record) error {
	for try := 1; ; try++ {
		deleted, err := c.DeleteRecords(ctx, r.zone, r.relative())
		if len(deleted) > 0 {
			return nil
		}
		if try == tries || !sleep.For(ctx, time.Duration(try)*time.Second) {
			return cmp.Or(err, fmt.Errorf("the API of Cloudflare doesn't list the record %s: remove it if it exists", r.name))
		}
	}
}

// program runs a command with the arguments of lego's provider exec, and the secret on its standard input.
type program struct {
	path   string
	secret []byte
}

func (p program) add(ctx context.Context, r record) error    { return p.run(ctx, "present", r) }
func (p program) remove(ctx context.Context, r record) error { return p.run(ctx, "cleanup", r) }

func (p program) run(ctx context.Context, verb string, r record) error {
	const (
		limit     = time.Minute
		maxOutput = 300 // bytes in an error
	)
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, p.path, verb, r.name, r.value)
	cmd.Env, cmd.Stdin, cmd.WaitDelay = append(cmd.Environ(), "SHOAL_DNS_ZONE="+r.zone), bytes.NewReader(p.secret), time.Second
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", p.path, verb, err, bytes.TrimSpace(out[max(0, len(out)-maxOutput):]))
	}
	return nil
}
