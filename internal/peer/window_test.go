package peer

import (
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestOneUploadHoldsUpNoOther: while the input of one call isn't read, as by a program that is
// busy, other calls over the same connection are served.
func TestOneUploadHoldsUpNoOther(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	stalled, end := make(chan struct{}), make(chan struct{})
	srv := &http.Server{Protocols: protocols(), HTTP2: serverHTTP2(), Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/stalls" {
			close(stalled)
			<-end
			return
		}
		b, _ := io.ReadAll(r.Body)
		_, _ = w.Write(b)
	}), ErrorLog: slog.NewLogLogger(slog.DiscardHandler, 0)}
	go func() { _ = srv.Serve(l) }()
	t.Cleanup(func() { close(end); srv.Close() })
	c := UnixClient(socket)
	pr, pw := io.Pipe()
	t.Cleanup(func() { pw.Close() })
	go func() {
		res, err := c.Post("http://x/stalls", "", pr)
		if err == nil {
			res.Body.Close()
		}
	}()
	sent := make(chan struct{}, 1<<12)
	go func() {
		for b := make([]byte, 32<<10); ; sent <- struct{}{} {
			if _, err := pw.Write(b); err != nil {
				return
			}
		}
	}()
	<-stalled
	for full := false; !full; { // what the windows take is sent
		select {
		case <-sent:
		case <-time.After(300 * time.Millisecond):
			full = true
		}
	}
	c.Timeout = 10 * time.Second
	res, err := c.Post("http://x/echo", "", strings.NewReader("hello"))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if b, err := io.ReadAll(res.Body); string(b) != "hello" {
		t.Errorf("got %q, %v", b, err)
	}
}
