package relay

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

var errCut = errors.New("cut")

// cutOff returns a Dialer that reaches a leader only through a manager, and the leader's address. The leader echoes.
func cutOff(t *testing.T, direct func(context.Context) error) (d Dialer, leader string) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	go func() {
		for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
			go func() {
				_, _ = io.Copy(c, c)
				_ = c.Close()
			}()
		}
	}()
	leader = ln.Addr().String()
	h2 := new(http.Protocols)
	h2.SetUnencryptedHTTP2(true)
	manager := httptest.NewUnstartedServer(&Server{
		Leader: func() string { return leader },
		Connect: func(ctx context.Context, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		},
	})
	manager.Config.Protocols = h2
	manager.Start()
	client := &http.Client{Transport: &http.Transport{Protocols: h2}}
	t.Cleanup(func() {
		client.CloseIdleConnections()
		manager.Close()
	})
	return Dialer{
		Direct:   func(ctx context.Context, _ string) (net.Conn, error) { return nil, direct(ctx) },
		Leads:    func(string) bool { return true },
		Managers: func() []string { return []string{leader, manager.Listener.Addr().String()} },
		Do:       client.Do,
	}, leader
}

func refused(context.Context) error { return errCut }

func TestConnectionPassesAManager(t *testing.T) {
	dropped := func(ctx context.Context) error {
		<-ctx.Done()
		return errCut
	}
	for name, direct := range map[string]func(context.Context) error{"refused": refused, "dropped": dropped} {
		d, leader := cutOff(t, direct)
		ctx, cancel := context.WithCancel(t.Context())
		c, err := d.Dial(ctx, leader)
		cancel() // the connection outlasts its dial
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		sent := strings.Repeat("0123456789", 500_000) // more than the windows of HTTP/2
		go func() { _, _ = io.WriteString(c, sent) }()
		got := make([]byte, len(sent))
		if _, err := io.ReadFull(c, got); err != nil || string(got) != sent {
			t.Errorf("%s: the bytes differ: %v", name, err)
		}
		_ = c.Close()
	}
}

func TestManagerConnectsOnlyToItsLeader(t *testing.T) {
	d, _ := cutOff(t, refused)
	_, other := cutOff(t, refused)
	if _, err := d.Dial(t.Context(), other); !errors.Is(err, errCut) {
		t.Errorf("got %v", err)
	}
}

func TestNodeHasFewRelayedConnections(t *testing.T) {
	d, leader := cutOff(t, refused)
	for i := range perNode + 1 {
		c, err := d.through(t.Context(), d.Managers()[1], leader)
		if (err == nil) != (i < perNode) {
			t.Fatalf("connection %d: %v", i+1, err)
		}
		if err == nil {
			t.Cleanup(func() { _ = c.Close() })
		}
	}
}
