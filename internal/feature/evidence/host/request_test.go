package host

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/feature/evidence"
)

func TestRequest(t *testing.T) {
	status := func(code int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }
	}
	short := func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "10")
		fmt.Fprint(w, "abc")
	}
	for _, tc := range []struct {
		serve          http.HandlerFunc
		result, detail string
	}{
		{status(200), evidence.Answered, "the request gets 200 OK"},
		{status(500), evidence.Answered, "the request gets 500 Internal Server Error"},
		{status(421), evidence.Broken, "the request gets 421 Misdirected Request"},
		{status(502), evidence.Broken, "the request gets 502 Bad Gateway"},
		{status(504), evidence.Broken, "the request gets 504 Gateway Timeout"},
		{status(505), evidence.Answered, "the request gets 505 HTTP Version Not Supported"},
		{short, evidence.Broken, "the request gets 200 OK, but the answer stops after 3 bytes"},
	} {
		if result, detail := requestFrom(t, tc.serve); result != tc.result || detail != tc.detail {
			t.Errorf("got %s, %q; want %s, %q", result, detail, tc.result, tc.detail)
		}
	}
}

// requestFrom sends a trace's request to a server on the loopback device.
func requestFrom(t *testing.T, serve http.HandlerFunc) (result, detail string) {
	t.Helper()
	server := httptest.NewServer(serve)
	defer server.Close()
	conn, err := net.DialTCP("tcp", nil, server.Listener.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	socket, err := conn.File()
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return request(ctx, socket, server.URL)
}
