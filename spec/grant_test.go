package spec

import "testing"

func FuzzGrant(f *testing.F) {
	for text, want := range map[string]string{
		" CAP=cap_net_admin": "cap=NET_ADMIN", "bind=/srv//a/:ro": "bind=/srv/a:ro", "bind=/srv:rw": "bind=/srv",
		"Route=*.Example.com": "route=*.example.com", "subnet=100.64.0.1/16": "subnet=100.64.0.0/16", "attach": "attach",
		"bind=srv": "", "bind=/srv/*": "", "port=0": "", "privileged=yes": "", "network": "", "root": "", "cap=CAP_": "",
	} {
		if g, err := ParseGrant(text); g.String() != want || (err == nil) != (want != "") {
			f.Errorf("%q: got %q, %v; want %q", text, g, err, want)
		}
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if g, err := ParseGrant(text); err == nil && !g.Covers(g) {
			t.Errorf("%q doesn't cover itself", g)
		}
	})
}
