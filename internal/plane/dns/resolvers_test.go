package dns

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	mdns "github.com/miekg/dns"
)

// knowsNone says of each name that there is none, for a good while.
func knowsNone(w mdns.ResponseWriter, r *mdns.Msg) {
	m := new(mdns.Msg).SetRcode(r, mdns.RcodeNameError)
	m.Ns = []mdns.RR{&mdns.SOA{Hdr: mdns.RR_Header{Name: ".", Rrtype: mdns.TypeSOA, Class: 1, Ttl: 900}, Ns: "a.", Mbox: "b.", Minttl: 900}}
	_ = w.WriteMsg(m)
}

// TestALaterResolverDoesNotSpeakForAnEarlier: an internal name that takes its resolver a
// while is known, though another says at once that there is none, or has another address.
func TestALaterResolverDoesNotSpeakForAnEarlier(t *testing.T) {
	for name, second := range map[string]func(mdns.ResponseWriter, *mdns.Msg){"no such name": knowsNone, "another address": says("203.0.113.9", 300)} {
		for _, takes := range []time.Duration{0, 100 * time.Millisecond, 400 * time.Millisecond} {
			internal := upstream(t, func(w mdns.ResponseWriter, r *mdns.Msg) {
				time.Sleep(takes)
				says("10.9.0.1", 300)(w, r)
			})
			_, addr := serving(t, by(internal, upstream(t, second)), both)
			for range 2 {
				if r := ask(t, addr, "udp", "db.corp.example", mdns.TypeA); describe(r) != "NOERROR 10.9.0.1" {
					t.Errorf("%s, the first takes %s: %v", name, takes, r)
				}
			}
		}
	}
}

// TestAResolverComesBack: while it is away the next one speaks, and nothing of that is
// kept: once it answers again, its names are known.
func TestAResolverComesBack(t *testing.T) {
	for name, away := range map[string]func(mdns.ResponseWriter, *mdns.Msg){
		"silent": func(mdns.ResponseWriter, *mdns.Msg) {}, "failing": fails(mdns.RcodeServerFailure), "refusing": fails(mdns.RcodeRefused)} {
		var back atomic.Bool
		internal := upstream(t, func(w mdns.ResponseWriter, r *mdns.Msg) {
			if !back.Load() {
				away(w, r)
				return
			}
			time.Sleep(20 * time.Millisecond)
			says("10.9.0.1", 300)(w, r)
		})
		_, addr := serving(t, by(internal, upstream(t, knowsNone)), both)
		start := time.Now()
		for range 3 {
			r := ask(t, addr, "udp", "db.corp.example", mdns.TypeA)
			if r.Rcode != mdns.RcodeNameError || len(r.Ns) != 1 || r.Ns[0].Header().Ttl != 0 {
				t.Errorf("%s: %v", name, r)
			}
		}
		// 2.4 s for the first, half of it for the second, and so on.
		if took := time.Since(start); took > 6*time.Second {
			t.Errorf("%s: three questions took %s", name, took)
		}
		back.Store(true)
		for deadline := time.Now().Add(20 * time.Second); ; {
			r := ask(t, addr, "udp", "db.corp.example", mdns.TypeA)
			if describe(r) == "NOERROR 10.9.0.1" {
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("%s, and back: %v", name, r)
			}
		}
	}
}

// TestChoose: which answer counts, by what the resolvers did, in their order.
func TestChoose(t *testing.T) {
	start := time.Now()
	msg := func(rcode, answers int) *mdns.Msg {
		m := new(mdns.Msg).SetQuestion("x.", mdns.TypeA)
		m.Rcode = rcode
		for range answers {
			m.Answer = append(m.Answer, addressRR("x.", ip("192.0.2.1"), mdns.TypeA))
		}
		return m
	}
	made := map[byte]func() try{
		'a': func() try { return try{m: msg(0, 1)} },                                  // an address
		'n': func() try { return try{m: msg(mdns.RcodeNameError, 0)} },                // no such name
		'f': func() try { return try{m: msg(mdns.RcodeServerFailure, 0)} },            // SERVFAIL
		'e': func() try { return try{err: os.ErrDeadlineExceeded} },                   // an error
		'.': func() try { return try{running: 1} },                                    // nothing yet
		's': func() try { return try{running: 1, silent: true, patience: minSilent} }, // silent for long
	}
	for _, tc := range []struct {
		tries string
		after time.Duration
		want  int
	}{
		{"a", 0, 0}, {"n", 0, 0}, {"na", 0, 0}, {".", time.Hour, -1}, {"f", 0, -1},
		{"fa", 0, 1}, {"ea", 0, 1}, {"fn", 0, 1}, {"en", 0, 1}, {"fna", 0, 1},
		{".a", 0, -1}, {".a", patience, 1}, {".n", patience, -1}, {".n", notFoundPatience * patience, 1},
		{"f.a", 0, -1}, {".fa", patience, 2}, {".na", patience, -1},
		{"sa", 0, -1}, {"sa", minSilent, 1}, {"sn", minSilent, -1}, {"sn", notFoundPatience * minSilent, 1},
	} {
		var tries []try
		for _, c := range []byte(tc.tries) {
			x := made[c]()
			x.asked = start
			if x.patience == 0 {
				x.patience = patience
			}
			tries = append(tries, x)
		}
		got, until := choose(tries, start.Add(tc.after))
		if got != tc.want {
			t.Errorf("%s after %s: %d, want %d", tc.tries, tc.after, got, tc.want)
		}
		if got < 0 && !until.IsZero() {
			if got, _ = choose(tries, until); got < 0 {
				t.Errorf("%s after %s: none at the time that was told", tc.tries, tc.after)
			}
		}
	}
}

// TestAnswersAreKeptByWhoGaveThem: what a resolver says because the one before it refuses
// is as good as its own; what it says in place of a failing one is not.
func TestAnswersAreKeptByWhoGaveThem(t *testing.T) {
	for _, tc := range []struct {
		first int
		ttl   uint32
	}{{mdns.RcodeRefused, 300}, {mdns.RcodeServerFailure, uint32(maxPassedTTL / time.Second)}} {
		second := upstream(t, says("192.0.2.1", 300))
		_, addr := serving(t, by(upstream(t, fails(tc.first)), second), both)
		for range 2 {
			r := ask(t, addr, "udp", "example.com", mdns.TypeA)
			if describe(r) != "NOERROR 192.0.2.1" || r.Answer[0].Header().Ttl > tc.ttl || r.Answer[0].Header().Ttl < tc.ttl/2 {
				t.Errorf("%+v: %v", tc, r)
			}
		}
		if n := second.udp.Load(); n != 1 {
			t.Errorf("%+v: asked %d times", tc, n)
		}
	}
}

// TestOtherResolversOtherNames: what the old ones did not know is asked of the new ones.
func TestOtherResolversOtherNames(t *testing.T) {
	old, now := upstream(t, knowsNone), upstream(t, says("10.9.0.1", 300))
	var use atomic.Pointer[resolver]
	use.Store(old)
	_, addr := serving(t, Config{Upstreams: func() []netip.AddrPort { return []netip.AddrPort{use.Load().addr} }}, both)
	if r := ask(t, addr, "udp", "db.corp.example", mdns.TypeA); r.Rcode != mdns.RcodeNameError {
		t.Errorf("%v", r)
	}
	use.Store(now)
	if r := ask(t, addr, "udp", "db.corp.example", mdns.TypeA); describe(r) != "NOERROR 10.9.0.1" {
		t.Errorf("after resolv.conf changed: %v", r)
	}
}

// TestResolversThatChangeCase are asked again for the name as it was typed, and from then
// on only so.
func TestResolversThatChangeCase(t *testing.T) {
	for name, change := range map[string]func(string) string{"lower": strings.ToLower, "upper": strings.ToUpper} {
		u := upstream(t, func(w mdns.ResponseWriter, r *mdns.Msg) {
			if _, ok := w.RemoteAddr().(interface{ Network() string }); ok && w.RemoteAddr().Network() == "tcp" {
				w.Close() // has no TCP
				return
			}
			r.Question[0].Name = change(r.Question[0].Name)
			says("192.0.2.1", 300)(w, r)
		})
		_, addr := serving(t, by(u), both)
		for i, typed := range []string{"longenoughtobemixed.example.com", "b.example.com", "C.Example.com"} {
			r := ask(t, addr, "udp", typed, mdns.TypeA)
			if describe(r) != "NOERROR 192.0.2.1" || r.Question[0].Name != typed+"." || r.Answer[0].Header().Name != typed+"." {
				t.Errorf("%s, %s: %v", name, typed, r)
			}
			if n := u.udp.Load(); name == "lower" && n != int64(i+2) {
				t.Errorf("%s: asked %d times for %d names", name, n, i+1)
			}
		}
	}
}

func TestParseResolvConf(t *testing.T) {
	for text, want := range map[string]string{
		"":                           "[127.0.0.1:53] []",
		"search corp.example\n":      "[127.0.0.1:53] [corp.example]",
		"nameserver\nnameserver x\n": "[127.0.0.1:53] []",
		"nameserver 192.0.2.1":       "[192.0.2.1:53] []",
		"\ufeffnameserver 192.0.2.1\r\n\r\nnameserver\t2001:db8::1\r\nsearch a b\r\n":                                         "[192.0.2.1:53 [2001:db8::1]:53] [a b]",
		"# x\n;nameserver 192.0.2.3\n  NameServer 192.0.2.1 # the first\nnameserver 192.0.2.1\nnameserver ::ffff:192.0.2.1\n": "[192.0.2.1:53] []",
		"nameserver fe80::1%eth0\n":                             "[[fe80::1%eth0]:53] []",
		"domain a\nsearch b c ; not d\noptions ndots:2 rotate":  "[127.0.0.1:53] [b c]",
		strings.Repeat("#", 100_000) + "\nnameserver 192.0.2.1": "[192.0.2.1:53] []",
	} {
		got := parseResolvConf([]byte(text))
		if s := fmt.Sprint(got.servers, got.search); s != want {
			t.Errorf("%.60q: %s, want %s", text, s, want)
		}
	}
}

// TestUpstreamsFollowsALink: resolv.conf is often one, which is replaced.
func TestUpstreamsFollowsALink(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "resolv.conf")
	up := Upstreams(path)
	point := func(to, text string) {
		if text != "" {
			if err := os.WriteFile(filepath.Join(dir, to), []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		_ = os.Remove(path)
		if err := os.Symlink(to, path); err != nil {
			t.Fatal(err)
		}
	}
	for _, step := range []struct{ to, text, want string }{
		{"nowhere", "", "[127.0.0.1:53]"}, {"a", "nameserver 192.0.2.1\n", "[192.0.2.1:53]"}, {"b", "nameserver 192.0.2.2\n", "[192.0.2.2:53]"},
		{"a", "", "[192.0.2.1:53]"}, {"empty", "\n", "[127.0.0.1:53]"}} {
		point(step.to, step.text)
		for deadline := time.Now().Add(20 * time.Second); fmt.Sprint(up()) != step.want; time.Sleep(20 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("a link to %s: %v, want %s", step.to, up(), step.want)
			}
		}
	}
}

func FuzzParseResolvConf(f *testing.F) {
	f.Add([]byte("nameserver 192.0.2.1 # x\r\nsearch a b\n"))
	f.Add([]byte("\ufeff\nNAMESERVER fe80::1%1\n;"))
	f.Fuzz(func(t *testing.T, b []byte) {
		c := parseResolvConf(b)
		if len(c.servers) == 0 {
			t.Error("no resolver")
		}
		for _, s := range c.servers {
			if !s.IsValid() || s.Port() != 53 {
				t.Errorf("%s", s)
			}
		}
	})
}
