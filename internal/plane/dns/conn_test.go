package dns

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	mdns "github.com/miekg/dns"
)

// pipes is a listener in memory. It accepts what a test sends it: a connection, or an error.
type pipes chan any

func (p pipes) Accept() (net.Conn, error) {
	switch x := (<-p).(type) {
	case net.Conn:
		return x, nil
	case error:
		return nil, x
	}
	return nil, net.ErrClosed
}

func (p pipes) Close() error { close(p); return nil }
func (pipes) Addr() net.Addr { return nil }

// tcpTask is a task that asks a script's server by TCP.
type tcpTask struct {
	*script
	listener     pipes
	stop, giveUp func() // the end of accepting, and of the last answers
}

func (s *script) overTCP() *tcpTask {
	accepting, stop := context.WithCancel(context.Background())
	answering, giveUp := context.WithCancel(context.Background())
	t := &tcpTask{script: s, listener: make(pipes), giveUp: giveUp}
	t.stop = sync.OnceFunc(func() { stop(); _ = t.listener.Close() })
	s.SetZone(NewZone(sample(), ZoneOptions{}))
	s.wg.Go(func() {
		s.serveTCP(accepting, answering, &asking{func() *Asker { return both }}, t.listener)
		s.note("the server has ended")
	})
	return t
}

// connect opens a connection. Unless it is deaf, it notes the answers and the end.
func (t *tcpTask) connect(deaf bool) net.Conn {
	client, server := net.Pipe()
	t.listener <- server
	if !deaf {
		t.wg.Go(func() {
			for conn := (mdns.Conn{Conn: client}); ; {
				m, err := conn.ReadMsg()
				if err != nil {
					t.note("the connection has ended")
					return
				}
				t.note("got %s", textOf(m))
			}
		})
	}
	return client
}

func framed(m *mdns.Msg) []byte {
	b, _ := m.Pack()
	return append(binary.BigEndian.AppendUint16(nil, uint16(len(b))), b...)
}

func TestRulesOfTCP(t *testing.T) {
	scripts(t, func(fresh func(...part) *script) {
		// rule runs a task with one connection, and then the server until all has ended.
		rule := func(name string, p part, story func(t *tcpTask, send func(...[]byte))) {
			task := fresh(p).overTCP()
			conn := task.connect(false)
			story(task, func(parts ...[]byte) {
				for _, b := range parts {
					_, _ = conn.Write(b) // the server may have closed the connection
				}
			})
			task.wait(30 * sec)
			task.stop()
			task.wait(sec).counts().check(name)
			task.giveUp()
		}
		web, outside := framed(question("web.")), framed(question("a"))
		rule("answers come when they are known, and an idle connection ends after 10 s", after(200*ms, gives(first)), func(t *tcpTask, send func(...[]byte)) {
			send(outside, web)
			t.wait(sec)
			send(framed(question("web.", ofType(mdns.TypeAAAA), func(m *mdns.Msg) {
				m.SetEdns0(512, false).IsEdns0().Option = []mdns.EDNS0{&mdns.EDNS0_PADDING{Padding: make([]byte, 300)}}
			})))
			send(framed(question("web.", ofType(mdns.TypePTR))), framed(question("_80._tcp.web.", ofType(mdns.TypeSRV))), framed(question("web.", ofType(mdns.TypeAXFR))))
			send(framed(question("web.", func(m *mdns.Msg) { m.Question = nil })), framed(question("web.", func(m *mdns.Msg) { m.SetEdns0(512, false).IsEdns0().SetVersion(1) })))
		})
		rule("what is no question ends it, after the open answers", after(200*ms, gives(first)), func(_ *tcpTask, send func(...[]byte)) { send(outside, []byte{0, 1, 0}, web) })
		rule("a long answer has its length in two bytes", gives(`@ 9 TXT "`+strings.Repeat("x", 200)+`"`), func(_ *tcpTask, send func(...[]byte)) {
			send(framed(question("a", ofType(mdns.TypeTXT))))
		})
		rule("half a question gets no answer", mute, func(_ *tcpTask, send func(...[]byte)) { send(web[:len(web)-1]) })
		rule("at the server's end, a connection ends at its next pause", mute, func(t *tcpTask, send func(...[]byte)) {
			t.wait(sec)
			t.stop()
			t.wait(200 * ms)
			send(web)
		})
		rule("also an idle one", mute, func(t *tcpTask, _ func(...[]byte)) { t.wait(sec); t.stop() })
		rule("when its time is up, open questions get no answer", after(900*ms, gives(first)), func(t *tcpTask, send func(...[]byte)) {
			send(outside)
			t.wait(100 * ms).counts()
			t.giveUp()
		})
		rule("a failed accept is repeated after 50 ms", mute, func(t *tcpTask, _ func(...[]byte)) {
			t.listener <- syscall.EMFILE
			_, _ = t.connect(false).Write(web)
		})

		task := fresh(after(500*ms, gives(first))).overTCP()
		conn := task.connect(true)
		task.wg.Go(func() { _, _ = io.Copy(io.Discard, conn) })
		start := time.Now()
		for range tcpPipeline + 2 {
			_, _ = conn.Write(outside)
		}
		if took := time.Since(start); took != 500*ms {
			t.Errorf("the server reads on after %s with 64 open questions, want 500ms", took)
		}
		task.wait(time.Minute).forget()
		conn = task.connect(true)
		_, _ = conn.Write(web)
		_, err := conn.Write(web)
		task.note("%v", err)
		task.check("a task that reads no answer loses its connection after 10 s")
		task.listener <- net.ErrClosed
		task.wait(ms).check("a closed listener ends the server")
		task.stop()
		task.giveUp()
	})
}

// closer is a connection that only notes its end.
type closer struct {
	net.Conn
	closed bool
}

func (c *closer) Close() error { c.closed = true; return nil }

func TestTheLongestIdleConnectionMakesRoom(t *testing.T) {
	var open clients
	var all []*client
	add := func() bool {
		all = append(all, &client{Conn: &closer{}})
		return open.add(all[len(all)-1])
	}
	closed := func() (out []int) {
		for i, c := range all {
			if c.Conn.(*closer).closed {
				out = append(out, i)
			}
		}
		return out
	}
	for i := range tcpConns {
		add()
		all[i].asked.Store(int64(100 + i))
	}
	all[0].running.Store(1)
	open.remove(all[1])
	if add(); closed() != nil {
		t.Errorf("%v are closed, though there was room", closed())
	}
	if add(); !add() || fmt.Sprint(closed()) != "[2 3]" {
		t.Errorf("%v are closed, want 2 and 3", closed())
	}
	for _, c := range all {
		c.running.Store(1)
	}
	if add() || len(closed()) != 2 {
		t.Error("a connection is accepted, or another closed, while all are at work")
	}
}

// TestServeClosesItsSockets: at its end, if its UDP socket fails, and if that is none.
func TestServeClosesItsSockets(t *testing.T) {
	s := serverOf(t, sample())
	for _, how := range []string{"ends", "fails", "is none"} {
		pc, ln := sockets(t)
		ctx, cancel := context.WithCancel(t.Context())
		given, done := pc, make(chan error, 1)
		if how == "is none" {
			given = struct{ net.PacketConn }{pc}
		}
		go func() { done <- s.Serve(ctx, func() *Asker { return both }, given, ln) }()
		if how != "is none" {
			ask(t, pc.LocalAddr().String(), "udp", "web", mdns.TypeA)
			map[string]func(){"ends": cancel, "fails": func() { pc.Close() }}[how]()
		}
		if err := <-done; (err == nil) != (how == "ends") {
			t.Errorf("%s: Serve returns %v", how, err)
		}
		if cancel(); pc.Close() == nil || ln.Close() == nil {
			t.Errorf("%s: a socket is left open", how)
		}
	}
}
