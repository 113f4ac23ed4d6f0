package server

import (
	"net/http"
	"testing"

	"github.com/shoalnet/shoal/internal/feature/routes/wire"
)

func TestPassPreflight(t *testing.T) {
	r := newRig(t)
	r.set(r.origin("a"))
	r.route("shop", "http://plain.test:8000,basic-auth=users,user-header=X-User,pass-preflight",
		"http://plain.test/admin:8000,basic-auth=users",
		"http://plain.test/sso:8000,forward-auth=http://missing/check,auth-header=X-User,pass-preflight",
		"http://plain.test/office:8000,allow=198.51.100.0/24,basic-auth=users,pass-preflight")
	r.change(wire.Update{Certificates: map[string]*wire.Certificate{
		"plain.test": {Logins: map[string][]byte{"users": []byte("a:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=")}}}})
	const asks = "Origin: https://app.test\r\nAccess-Control-Request-Method: PUT\r\nX-User: forged\r\n"
	for _, c := range []struct {
		request, rest string
		want          int
	}{
		{"OPTIONS /", asks + "\r\n", http.StatusOK},
		{"OPTIONS /sso", asks + "\r\n", http.StatusOK},
		{"GET /sso", asks + "\r\n", http.StatusServiceUnavailable},
		{"OPTIONS /office", asks + "\r\n", http.StatusForbidden},
		{"OPTIONS /admin", asks + "\r\n", http.StatusUnauthorized},
		{"OPTIONS /Admin", asks + "\r\n", http.StatusUnauthorized},
		{"GET /", asks + "\r\n", http.StatusUnauthorized},
		{"OPTIONS /", "\r\n", http.StatusUnauthorized},
		{"OPTIONS /", asks + "Content-Length: 1\r\n\r\nx", http.StatusUnauthorized},
		{"OPTIONS /", asks + "Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n", http.StatusUnauthorized},
		{"OPTIONS /", asks + "X_HTTP_Method_Override: DELETE\r\n\r\n", http.StatusUnauthorized},
	} {
		res := r.raw(c.request + " HTTP/1.1\r\nHost: plain.test\r\n" + c.rest)
		if res.StatusCode != c.want || (res.seen.Name == "a") != (c.want == http.StatusOK) || res.seen.Header["X-User"] != nil {
			t.Errorf("%s with %q: %s, the replica saw %+v; want %d", c.request, c.rest, res.Status, res.seen, c.want)
		}
	}
}
