package server

import (
	"io"
	"net/http"
	"testing"
)

func TestOfferOfTLSKeepsHTTP2(t *testing.T) {
	r := newRig(t)
	srv := &http.Server{Protocols: new(http.Protocols), Handler: http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		_, _ = io.WriteString(w, req.Proto)
	})}
	srv.Protocols.SetUnencryptedHTTP2(true)
	r.set(r.start("a", srv))
	r.route("shop", "http://plain.test:8000,scheme=h2c")
	if res := r.ask("/", "Connection: Upgrade", "Upgrade: TLS/1.2"); res.text != "HTTP/2.0" {
		t.Errorf("%s: %s", res.Status, res.text)
	}
}
