package server

import "testing"

func TestFormsOfForwardedAddresses(t *testing.T) {
	r := newRig(t)
	r.set(r.origin("a"))
	r.route("shop", "http://plain.test:8000,trust=127.0.0.1,allow=192.0.2.0/24,allow=2001:db8::/32")
	for client, want := range map[string]int{
		"192.0.2.5": 200, "192.0.2.5:1234": 200, "2001:db8::1": 200, "[2001:db8::1]:1234": 200, "[2001:db8::1]": 200,
		"[2001:db9::1]": 403, "192.0.2.5, [2001:db9::1]": 403,
	} {
		if res := r.ask("/", "X-Forwarded-For: "+client); res.StatusCode != want {
			t.Errorf("%s: %s, want %d", client, res.Status, want)
		}
	}
}
