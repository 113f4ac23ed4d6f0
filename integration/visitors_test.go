package integration

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// visitors open 50 connections a second to each of some ports, from outside of the lab.
type visitors struct {
	site
	ports []netip.AddrPort

	mu      sync.Mutex
	begun   int
	ended   map[int]error // by the order of their beginning
	checked int
}

// underlayNetns is the namespace of the lab's switch, its router and its outside client.
func (s site) underlayNetns() string { return "shoal-" + s.Name + "-underlay" }

// visit starts visitors, and waits until they get answers. They end with the test.
func (s site) visit(ports ...string) *visitors {
	s.Helper()
	v := &visitors{site: s, ended: map[int]error{}}
	for _, p := range ports {
		v.ports = append(v.ports, netip.MustParseAddrPort(p))
	}
	var wg sync.WaitGroup
	s.Cleanup(wg.Wait)
	wg.Go(func() {
		ticker := time.NewTicker(20 * time.Millisecond)
		defer ticker.Stop()
		for i := 0; s.Context().Err() == nil; <-ticker.C {
			for _, to := range v.ports {
				n := i
				i++
				v.mu.Lock()
				v.begun = i
				v.mu.Unlock()
				wg.Go(func() {
					err := v.request(to)
					v.mu.Lock()
					defer v.mu.Unlock()
					v.ended[n] = err
				})
			}
		}
	})
	v.recover()
	return v
}

// synTimeout is a little less than the second after which a kernel repeats a SYN that got no answer.
const synTimeout = 900 * time.Millisecond

// request makes one request on a new connection. A SYN that got no answer counts as a failure. A SYN that a replica's
// closed connection has answered is repeated at once, and is none: see "Limits of the fast path" in docs/design/fast-path.md.
func (v *visitors) request(to netip.AddrPort) error {
	ctx, cancel := context.WithTimeout(v.Context(), 10*time.Second)
	defer cancel()
	began := time.Now()
	c, err := nl.Dial(ctx, v.underlayNetns(), "tcp", to)
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	raw, err := c.(*net.TCPConn).SyscallConn()
	if err != nil {
		return err
	}
	var info *unix.TCPInfo
	if cerr := raw.Control(func(fd uintptr) {
		info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
	}); cerr != nil || err != nil {
		return errors.Join(cerr, err)
	}
	if info.Total_retrans > 0 && time.Since(began) > synTimeout {
		return fmt.Errorf("%s: a SYN was lost", to)
	}
	if _, err := io.WriteString(c, "GET / HTTP/1.0\r\n\r\n"); err != nil {
		return err
	}
	status, err := bufio.NewReader(c).ReadString('\n')
	if err == nil && !strings.Contains(status, " 200 ") {
		err = fmt.Errorf("%s: %s", to, status)
	}
	return err
}

// next waits for a second's worth of new requests. It returns the failures of all requests since the last call, or
// with onlyNew the first failure of the new ones.
func (v *visitors) next(onlyNew bool) (failures []error) {
	v.Helper()
	v.mu.Lock()
	from, to := v.checked, v.begun+50*len(v.ports)
	if onlyNew {
		from = v.begun
	}
	v.checked = to
	v.mu.Unlock()
	v.eventually(time.Minute, func() error {
		v.mu.Lock()
		defer v.mu.Unlock()
		for ; from < to && (!onlyNew || failures == nil); from++ {
			if err, ended := v.ended[from]; !ended {
				return fmt.Errorf("request %d doesn't end", from)
			} else if err != nil {
				failures = append(failures, err)
			}
		}
		return nil
	})
	return failures
}

// recover waits until all requests of a second are answered, and forgets the failures before.
func (v *visitors) recover() {
	v.Helper()
	v.eventually(time.Minute, func() error { return errors.Join(v.next(true)...) })
}

// lostNothing fails the test if a request has failed since the last check.
func (v *visitors) lostNothing(during string) {
	v.Helper()
	if failures := v.next(false); len(failures) > 0 {
		v.Errorf("%s: %d requests failed, such as: %v", during, len(failures), failures[:min(len(failures), 4)])
	}
}

// neighbourCapture is tcpdump's record of who says on the lab's link that it has an address.
type neighbourCapture struct {
	mu   sync.Mutex
	macs map[string]bool
}

var claimLine = regexp.MustCompile(`^(\S+) > .*(?:Reply (\S+) is-at|tell (\S+),|tgt is (\S+),)`)

// captureClaims records the senders of ARP packets and neighbour advertisements for some addresses.
func (s site) captureClaims(addrs ...string) *neighbourCapture {
	s.Helper()
	cmd := exec.CommandContext(s.Context(), "ip", "netns", "exec", s.underlayNetns(),
		"tcpdump", "-tenl", "--immediate-mode", "-i", "br0", "arp or (icmp6 and ip6[40] == 136)")
	out, err := cmd.StdoutPipe()
	cmd.Stderr = cmd.Stdout
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		s.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	for lines.Scan() && !strings.HasPrefix(lines.Text(), "listening on") {
	}
	c := &neighbourCapture{macs: map[string]bool{}}
	var wg sync.WaitGroup
	s.Cleanup(wg.Wait)
	wg.Go(func() {
		for lines.Scan() {
			m := claimLine.FindStringSubmatch(lines.Text())
			for _, a := range addrs {
				if m != nil && a == m[2]+m[3]+m[4] {
					c.mu.Lock()
					c.macs[m[1]] = true
					c.mu.Unlock()
				}
			}
		}
		_ = cmd.Wait() // it was killed
	})
	return c
}

// senders returns the MAC addresses that have claimed an address.
func (c *neighbourCapture) senders() (macs []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for mac := range c.macs {
		macs = append(macs, mac)
	}
	return macs
}
