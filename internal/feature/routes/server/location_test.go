package server

import (
	"net/http"
	"testing"
)

func TestRewriteLocation(t *testing.T) {
	r := newRig(t)
	r.set(r.handler("a", func(w http.ResponseWriter, req *http.Request) {
		w.Header().Set("Location", req.Header.Get("To"))
		w.WriteHeader(http.StatusFound)
	}))
	r.route("shop", "http://plain.test/app:8000,strip-prefix,rewrite-location", "http://plain.test/as-is:8000,strip-prefix",
		"http://plain.test/v:8000,strip-prefix,add-prefix=/v1,request-header=Host:inner,rewrite-location",
		"http://plain.test:8000,strip-prefix=/other,add-prefix=/in,rewrite-location")
	for _, c := range []struct{ target, sent, want string }{
		{"/as-is/x", "/login", "/login"},
		{"/app/x", "/login?next=/a%2Fb#top", "/app/login?next=/a%2Fb#top"},
		{"/app/x", "/", "/app/"},
		{"/app/x", "login", "login"},
		{"/app/x", "?page=2", "?page=2"},
		{"/app/x", "http://plain.test:8000/dir/", "http://plain.test/app/dir/"},
		{"/app/x", "https://PLAIN.test?a", "https://plain.test/app/?a"},
		{"/app/x", "//plain.test/a", "http://plain.test/app/a"},
		{"/app/x", "http://plain.test:9000/a", "http://plain.test:9000/a"},
		{"/app/x", "http://else.test/a", "http://else.test/a"},
		{"/app/x", "//else.test/a", "//else.test/a"},
		{"/app/x", "app://plain.test/a", "app://plain.test/a"},
		{"/v/x", "http://inner/v1/a", "http://plain.test/v/a"},
		{"/v/x", "/v10/a", "/v10/a"},
		{"/x", "/in/a", "/a"},
		{"/x", "/in", "/"},
		{"/x", "/in//else.test", "/else.test"},
	} {
		if got := r.ask(c.target, "To: "+c.sent).Header.Get("Location"); got != c.want {
			t.Errorf("%s redirects to %s: got %s, want %s", c.target, c.sent, got, c.want)
		}
	}
}
