package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/delayline"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/testkit/packets"
)

// The packets of the two ways between the nodes, in the terms of nftables.
var plainWays = map[string][]string{"plain": {"tcp dport 4789", "tcp sport 4789"}, "tunnel": {"udp dport 4789"}}

// detour gives the router a delay line. It returns a function that makes one way longer than the other, or
// with "" neither.
func (w plainLab) detour() (lengthen func(way string, by time.Duration)) {
	socket := filepath.Join(w.TempDir(), "line")
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- nl.Do(w.router, func() error { return delayline.Serve(ctx, socket) }) }()
	w.Cleanup(func() {
		stop()
		w.must(<-ended)
	})
	w.eventually(slow(10*time.Second), func() error { return delayline.Set(socket, delayline.Setting{}) })
	w.shell(w.router, fmt.Sprintf(`ip link set %[1]s up txqueuelen 8192; ip link set %[2]s up
		sysctl -q net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.%[2]s.rp_filter=0
		nft 'table netdev detour { chain choose { }; chain back { type filter hook ingress device %[2]s priority 0; meta pkttype set host; };
			chain wan { type filter hook ingress device wan priority 0; jump choose; };
			chain lan { type filter hook ingress device br0 priority 0; jump choose; }; }'`, delayline.Near, delayline.Far))
	return func(way string, by time.Duration) {
		w.must(delayline.Set(socket, delayline.Setting{Delay: by}))
		rules := "flush chain netdev detour choose"
		for _, match := range plainWays[way] {
			rules += fmt.Sprintf("; add rule netdev detour choose %s fwd to %s", match, delayline.Near)
		}
		w.shell(w.router, "nft '"+rules+"'")
	}
}

// A plainEnding is how one side ends a connection after its answer.
type plainEnding struct {
	name  string
	quiet bool // the other side has stopped sending by then
	shut  bool // and has sent its FIN, so the packets meet the network's rules
	clean bool // it must read the end of the stream, and no reset
	close func(c *net.TCPConn) error
}

var plainEndings = []plainEnding{
	{name: "closes with unread data", close: (*net.TCPConn).Close},
	{name: "sends its FIN, and closes with unread data", close: func(c *net.TCPConn) error { return errors.Join(c.CloseWrite(), c.Close()) }},
	{name: "aborts", quiet: true, close: abort},
	{name: "aborts after the other's FIN", quiet: true, shut: true, close: abort},
	{name: "closes", quiet: true, clean: true, close: (*net.TCPConn).Close},
}

func abort(c *net.TCPConn) error { return errors.Join(c.SetLinger(0), c.Close()) }

// lastAnswer takes two packets.
var lastAnswer = bytes.Repeat([]byte("413 "), 500)

// lastWords has the client upload, and the server read until enough returns. The server then answers, and ends the
// connection. It returns an error unless the client reads the answer, and then learns of the end.
func (e plainEnding) lastWords(c twinConn, enough func(read int) bool) error {
	defer c.reset()
	if err := errors.Join(c.client.SetDeadline(time.Now().Add(soon())), c.server.SetDeadline(time.Now().Add(soon()))); err != nil {
		return err
	}
	const last = 1 // byte of a quiet client; all others are 0
	var failure error
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for block := make([]byte, 32<<10); failure == nil; {
			select {
			case <-stop:
				_, failure = c.client.Write([]byte{last})
				return
			case <-time.After(2 * time.Millisecond):
				_, failure = c.client.Write(block)
			}
		}
	}()
	read, all, buf := 0, false, make([]byte, 32<<10)
	take := func() error {
		n, err := c.server.Read(buf)
		read, all = read+n, n > 0 && buf[n-1] == last
		return err
	}
	var err error
	for err == nil && !enough(read) {
		err = take()
	}
	if e.quiet {
		close(stop)
		for err == nil && !all {
			err = take()
		}
	}
	if err == nil && e.shut {
		if err = c.client.CloseWrite(); err == nil {
			_, err = io.Copy(io.Discard, c.server)
		}
	}
	if err == nil {
		_, err = c.server.Write(lastAnswer)
	}
	if err = errors.Join(err, e.close(c.server), c.client.SetDeadline(time.Now().Add(slow(5*time.Second)))); err != nil {
		return fmt.Errorf("the server: %w", err)
	}
	<-stopped // as HTTP clients do, this one reads when its write has failed
	got, err := io.ReadAll(c.client)
	switch {
	case errors.Is(errors.Join(failure, err), os.ErrDeadlineExceeded):
		return errNoEnd
	case !bytes.Equal(got, lastAnswer):
		return fmt.Errorf("the client reads %d of %d bytes (%s)", len(got), len(lastAnswer), errorName(errors.Join(failure, err)))
	case e.quiet && e.clean != (err == nil):
		return fmt.Errorf("after the answer, the client reads %s", errorName(err))
	}
	return nil
}

var errNoEnd = errors.New("the client doesn't learn of the end")

// tally reports how many of some trials have failed.
func (w plainLab) tally(what string, results []error) {
	w.Helper()
	var failed []error
	for _, err := range results {
		if err != nil {
			failed = append(failed, err)
		}
	}
	if len(failed) > 0 {
		w.Errorf("%s: %d of %d trials fail, the first because %v", what, len(failed), len(results), failed[0])
	} else {
		w.Logf("%s: 0 of %d trials fail", what, len(results))
	}
}

func (w plainLab) connected(route int) (c twinConn) {
	w.Helper()
	w.eventually(slow(30*time.Second), func() (err error) { c, err = w.connect(w.routes[route], nil); return err })
	return c
}

// onceInPlain returns a condition for lastWords: another megabyte has left the tunnel, or the test has failed.
func (w plainLab) onceInPlain() func(read int) bool {
	before, next, start := w.counted("plain"), 0, time.Now()
	return func(read int) bool {
		if read < next+1<<20 {
			return false
		}
		if next = read; time.Since(start) > soon()/2 {
			w.Errorf("an upload stays in the tunnel")
			return true
		}
		return w.counted("plain") > before+1<<20
	}
}

// keepsLastData: an answer arrives before the end of its connection, whichever way is longer, and whichever side ends.
func (w plainLab) keepsLastData(lengthen func(way string, by time.Duration)) {
	for _, way := range []string{"plain", "tunnel"} {
		for _, e := range plainEndings {
			var results []error
			for i, route := range []int{routeFar, routeFar, routeVIP, routeIPv6, routeOtherNode, routeOtherNode} {
				// A longer tunnel could keep a connection from getting busy. So the delay begins in plain TCP.
				lengthen("", 0)
				c := w.connected(route)
				if route == routeOtherNode { // with these cards, only a download takes it out of the tunnel
					l := &plainLoad{c, []*packets.Stream{packets.StartStream(c.server, c.client)}}
					w.await("a download", l, "plain", soon())
					w.pause("a download", l)
				}
				inPlain, end := w.onceInPlain(), 0
				results = append(results, e.lastWords(c.turned(i%2 == 1), func(read int) bool {
					if end == 0 && inPlain(read) {
						lengthen(way, 5*time.Millisecond)
						end = read + 1<<20
					}
					return end > 0 && read >= end
				}))
			}
			w.tally(fmt.Sprintf("the way %q is longer, and a side %s", way, e.name), results)
		}
		// A connection enters plain TCP somewhere among these sizes.
		var results []error
		for size := 512 << 10; size < 2<<20; size += 128 << 10 {
			results = append(results, plainEndings[0].lastWords(w.connected(routeFar), func(read int) bool { return read >= size }))
		}
		w.tally(fmt.Sprintf("the way %q is longer, and the connection is entering it", way), results)
	}
}

// resetsWithoutData: an answer and its reset arrive although the outer connection drops the answer.
func (w plainLab) resetsWithoutData() {
	for _, route := range []int{routeFar, routeIPv6, routeOtherNode} {
		l := w.start(w.routes[route], downward)
		w.await("before the reset", l, "plain", soon())
		w.pause("before the reset", l)
		undo := w.obstruct(plainCut{rules: "tcp dport 4789 ip length > 1000 drop"})
		_, err := l.server.Write(lastAnswer)
		w.must(errors.Join(err, abort(l.server), l.client.SetDeadline(time.Now().Add(slow(5*time.Second)))))
		if got, err := io.ReadAll(l.client); !bytes.Equal(got, lastAnswer) || errorName(err) != "ECONNRESET" {
			w.Errorf("%s: after a lost answer, the client reads %d bytes and %s", w.routes[route].name, len(got), errorName(err))
		}
		undo()
		w.finish("after the reset", &plainLoad{twinConn: l.twinConn})
	}
}

// keepsDataBeforeFIN: an answer arrives although its FIN overtakes it, and its sender repeats only the first packet before
// a reset. If that packet overtook the answer too, the client would drop the rest for its older timestamp.
func (w plainLab) keepsDataBeforeFIN(lengthen func(way string, by time.Duration)) {
	var results []error
	for _, route := range []int{routeFar, routeIPv6, routeOtherNode} {
		lengthen("", 0)
		l := w.start(w.routes[route], downward)
		w.await("before the FIN", l, "plain", soon())
		w.pause("before the FIN", l)
		lengthen("plain", 60*time.Millisecond)
		undo := w.obstruct(plainCut{rules: "udp dport 4789 ip length 650-800 drop"}) // the second packet isn't repeated
		results = append(results, finThenAbort(l.twinConn))
		undo()
		w.finish("after the FIN", &plainLoad{twinConn: l.twinConn})
	}
	w.tally("the FIN overtakes the answer", results)
}

// finThenAbort has the server answer, send its FIN, and abort a moment later. It returns an error unless the client reads
// the answer.
func finThenAbort(c twinConn) error {
	_, err := c.server.Write(lastAnswer)
	time.Sleep(10 * time.Millisecond) // so that repeated data has a later timestamp
	err = errors.Join(err, c.server.CloseWrite())
	time.Sleep(10 * time.Millisecond) // TCP repeats data meanwhile
	err = errors.Join(err, abort(c.server), c.client.SetDeadline(time.Now().Add(slow(5*time.Second))))
	if err != nil {
		return err
	}
	got, err := io.ReadAll(c.client)
	if !bytes.Equal(got, lastAnswer) {
		return fmt.Errorf("the client reads %d of %d bytes (%s)", len(got), len(lastAnswer), errorName(err))
	}
	return nil
}

// keepsLastDataWhileLeaving: answers arrive that are on their way when an agent ends their outer connections.
func (w plainLab) keepsLastDataWhileLeaving(lengthen func(way string, by time.Duration)) {
	lengthen("plain", 0)
	loads := make([]*plainLoad, 8)
	for i := range loads {
		loads[i] = w.start(w.routes[routeFar], upward)
		w.await("before leaving", loads[i], "plain", soon())
		w.pause("before leaving", loads[i])
	}
	lengthen("plain", 100*time.Millisecond)
	off := make(chan struct{})
	results := make([]error, len(loads))
	var all sync.WaitGroup
	for i, l := range loads {
		all.Go(func() { results[i] = abortAfter(l.turned(i%2 == 1), off, time.Duration(i)*15*time.Millisecond) })
	}
	func() {
		defer all.Wait()
		defer close(off)
		w.ok("node1", "shoal cluster update --plain-tcp=false")
	}()
	w.tally("the connections are leaving plain TCP", results)
}

// abortAfter has the server write small pieces, and abort some time after a signal. It returns an error unless the client
// reads all that has left the server's socket.
func abortAfter(c twinConn, signal <-chan struct{}, delay time.Duration) error {
	written := 0
	var err error
	for end := (<-chan time.Time)(nil); err == nil; {
		select {
		case <-signal:
			signal, end = nil, time.After(delay)
		case <-time.After(20 * time.Millisecond):
			_, err = c.server.Write([]byte("more"))
			written += len("more")
		case <-end:
			err = untilTCP(c.server, func(i *unix.TCPInfo) bool { return i.Notsent_bytes == 0 })
			if err = errors.Join(err, abort(c.server), c.client.SetDeadline(time.Now().Add(slow(5*time.Second)))); err != nil {
				return err
			}
			if got, err := io.ReadAll(c.client); len(got) != written || errorName(err) != "ECONNRESET" {
				return fmt.Errorf("the client reads %d of %d bytes, and %s", len(got), written, errorName(err))
			}
			return nil
		}
	}
	return err
}
