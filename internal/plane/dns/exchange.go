package dns

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"time"

	mdns "github.com/miekg/dns"
	"golang.org/x/sys/unix"
)

// errForged tells that an answer came which is not to be believed.
var errForged = errors.New("responses that look forged")

// errCase tells that an answer spells the name in another way than the question.
var errCase = errors.New("the response changed the case of the name")

// errTimedOut is the failure of a resolver that was waited for in vain.
var errTimedOut = errors.New("timed out")

// exchange asks one resolver: by UDP, and by TCP where the answer is cut short
// or looks forged; with EDNS0, and without where that is rejected (RFC 6891
// section 7). It calls fl.gone when the first question is on its way.
func (f *forwarder) exchange(ctx context.Context, k serverKey, q mdns.Question, fl flags) (*mdns.Msg, error) {
	start := time.Now()
	f.mu.Lock()
	h := f.healthOf(k)
	fl.plain, fl.typed = start.Before(h.plain), fl.typed || start.Before(h.typed)
	f.mu.Unlock()
	m, err := f.exchangeWith(ctx, k, q, fl)
	if err == nil && !fl.plain && rejectsEDNS(m.Rcode) {
		fl.plain, fl.do = true, false
		if second, err := f.exchangeWith(ctx, k, q, fl); err == nil && !rejectsEDNS(second.Rcode) {
			m = second
			f.mu.Lock()
			f.healthOf(k).plain = time.Now().Add(plainTime)
			f.mu.Unlock()
		}
	}
	switch {
	case err == nil:
		if m.Rcode != mdns.RcodeSuccess && m.Rcode != mdns.RcodeNameError {
			f.metrics.failures[upstreamRcode].Inc()
		}
		f.heard(k, max(time.Since(start), 1))
		return m, nil
	case isLocal(err):
		f.metrics.failures[upstreamLocal].Inc()
	case ctx.Err() == nil:
		f.metrics.failures[upstreamError].Inc()
		f.noteFailure(k, err)
	case time.Since(start) > patience:
		// An end from outside says nothing of it, unless it had its time.
		f.metrics.failures[upstreamTimeout].Inc()
		f.noteFailure(k, errTimedOut)
	}
	return nil, fmt.Errorf("resolver %s: %w", k.addr, err)
}

func rejectsEDNS(rcode int) bool {
	return rcode == mdns.RcodeFormatError || rcode == mdns.RcodeNotImplemented || rcode == mdns.RcodeBadVers
}

// isLocal tells whether an error is a want of this machine's.
func isLocal(err error) bool {
	for _, e := range [...]error{unix.EMFILE, unix.ENFILE, unix.ENOBUFS, unix.ENOMEM, unix.EADDRNOTAVAIL, unix.EAGAIN} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

// flags are how a question is asked.
type flags struct {
	plain  bool // without EDNS0
	do, cd bool
	typed  bool   // for the name as it was typed
	large  bool   // the answer by UDP may be of any size
	gone   func() // called when it is on its way
}

// usualAnswer is the size in bytes that a first answer by UDP has room for. Some resolvers ignore the size that they are told.
const usualAnswer = 4096

var errLarge = errors.New("the answer is too large")

// exchangeWith is exchange in one way. A resolver that changes the case of names is
// asked again for the name as it was typed, and from then on at once.
func (f *forwarder) exchangeWith(ctx context.Context, k serverKey, q mdns.Question, fl flags) (*mdns.Msg, error) {
	m, err := f.exchangeBy(ctx, "udp", k, q, fl)
	if errors.Is(err, errLarge) {
		fl.large = true
		m, err = f.exchangeBy(ctx, "udp", k, q, fl)
	}
	if errors.Is(err, errCase) && !fl.typed {
		fl.typed = true
		if m, err = f.exchangeBy(ctx, "udp", k, q, fl); err == nil {
			f.mu.Lock()
			f.healthOf(k).typed = time.Now().Add(plainTime)
			f.mu.Unlock()
		}
	}
	switch {
	case err == nil && m.Truncated:
		tctx, cancel := context.WithTimeout(ctx, tcpTimeout)
		defer cancel()
		if whole, err := f.exchangeBy(tctx, "tcp", k, q, fl); err == nil {
			return whole, nil
		}
		// It says that it is cut short.
	case errors.Is(err, errForged):
		return f.exchangeBy(ctx, "tcp", k, q, fl)
	case errors.Is(err, errCase):
		// Twice the right ID and port, by chance, is nobody's luck.
		tctx, cancel := context.WithTimeout(ctx, tcpTimeout)
		defer cancel()
		if sure, err := f.exchangeBy(tctx, "tcp", k, q, fl); err == nil {
			return sure, nil
		}
		return m, nil
	}
	return m, err
}

// exchangeBy sends one question with a random ID, by a socket with a random
// port, in random case (draft-vixie-dnsext-dns0x20), and takes only an answer
// that has all three. With [errCase] it returns the answer that lacks the third.
func (f *forwarder) exchangeBy(ctx context.Context, network string, k serverKey, q mdns.Question, fl flags) (*mdns.Msg, error) {
	// AD in a question asks for it in the answer (RFC 6840 section 5.7), which is
	// kept for those who want it, too.
	name := q.Name
	if !fl.typed {
		name = mixCase(name)
	}
	req := &mdns.Msg{MsgHdr: mdns.MsgHdr{Id: mdns.Id(), RecursionDesired: true, AuthenticatedData: true, CheckingDisabled: fl.cd},
		Question: []mdns.Question{{Name: name, Qtype: q.Qtype, Qclass: q.Qclass}}}
	if !fl.plain {
		req.SetEdns0(advertisedUDP, fl.do)
	}
	b, err := req.Pack()
	if err != nil {
		return nil, err
	}
	c, err := f.cfg.Dial(ctx, k.netns, network, k.addr)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	hearUnreachable(c)
	defer context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })()
	if network == "tcp" {
		b = append(binary.BigEndian.AppendUint16(nil, uint16(len(b))), b...)
	}
	if _, err := c.Write(b); err != nil {
		return nil, err
	}
	if fl.gone != nil {
		fl.gone()
	}
	buf := make([]byte, usualAnswer)
	if fl.large {
		buf = make([]byte, mdns.MaxMsgSize+1)
	}
	for forged := 0; ; {
		n, err := readMessage(c, network, &buf)
		if err != nil {
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			return nil, err
		}
		if network == "udp" && n == len(buf) {
			return nil, errLarge
		}
		m := new(mdns.Msg)
		err = m.Unpack(buf[:n])
		// A message that can't be read to its end may still be cut short, which
		// its header tells.
		readable := err == nil || n >= 12 && m.Truncated
		if readable && m.Response && m.Id == req.Id && m.Opcode == mdns.OpcodeQuery {
			same, spelt := sameQuestion(m, req)
			switch {
			case same:
				lowered := fl.typed && m.Question[0].Name == lower(name)
				m.Question = []mdns.Question{q}
				respell(m, q.Name)
				clean(m)
				// Nobody forges a TCP stream.
				if spelt || lowered || network == "tcp" {
					return m, nil
				}
				return m, errCase
			case len(m.Question) == 0 && m.Rcode != mdns.RcodeSuccess && m.Rcode != mdns.RcodeNameError:
				// Some send errors without the question.
				m.Question = []mdns.Question{q}
				clean(m)
				return m, nil
			}
		}
		if network == "tcp" {
			return nil, errForged
		}
		if forged++; forged >= maxForged {
			return nil, errForged
		}
	}
}

// hearUnreachable makes a read of a UDP socket fail when a router says that
// there is no way to the resolver. Without IP_RECVERR (ip(7)) only a closed port
// is told, and all else is waited for.
func hearUnreachable(c net.Conn) {
	udp, ok := c.(*net.UDPConn)
	if !ok {
		return
	}
	rc, err := udp.SyscallConn()
	if err != nil {
		return
	}
	v6 := udp.RemoteAddr().(*net.UDPAddr).IP.To4() == nil
	_ = rc.Control(func(fd uintptr) {
		if v6 {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IPV6, unix.IPV6_RECVERR, 1)
		} else {
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_RECVERR, 1)
		}
	})
}

// readMessage reads one message into buf, which may grow.
func readMessage(c net.Conn, network string, buf *[]byte) (int, error) {
	if network != "tcp" {
		return c.Read(*buf)
	}
	var head [2]byte
	if _, err := io.ReadFull(c, head[:]); err != nil {
		return 0, err
	}
	n := int(binary.BigEndian.Uint16(head[:]))
	if n > len(*buf) {
		*buf = make([]byte, n)
	}
	return io.ReadFull(c, (*buf)[:n])
}

// sameQuestion tells whether m answers req, and whether it spells the name as
// req does.
func sameQuestion(m, req *mdns.Msg) (same, spelt bool) {
	if len(m.Question) != 1 {
		return false, false
	}
	a, b := m.Question[0], req.Question[0]
	if a.Qtype != b.Qtype || a.Qclass != b.Qclass || !strings.EqualFold(a.Name, b.Name) {
		return false, false
	}
	return true, a.Name == b.Name
}

// respell gives the records of a name its spelling.
func respell(m *mdns.Msg, name string) {
	for _, section := range [][]mdns.RR{m.Answer, m.Ns, m.Extra} {
		for _, rr := range section {
			if h := rr.Header(); strings.EqualFold(h.Name, name) {
				h.Name = name
			}
		}
	}
}

// clean takes off an answer what is between this resolver and us only (OPT,
// TSIG, SIG(0)), and what is no answer to the question: records that no chain of
// aliases leads to from its name, and additional ones, which nobody asked for.
func clean(m *mdns.Msg) {
	m.Extra = nil
	q := m.Question[0]
	names := map[string]bool{lower(q.Name): true}
	for grown, n := true, 0; grown && n < maxChain; n++ {
		grown = false
		for _, rr := range m.Answer {
			to := ""
			switch rr := rr.(type) {
			case *mdns.CNAME:
				to = rr.Target
			case *mdns.DNAME: // its owner is above the name, and the alias it makes follows
				to = rr.Hdr.Name
				if !slices.ContainsFunc(slices.Collect(maps.Keys(names)), func(n string) bool { return mdns.IsSubDomain(to, n) }) {
					continue
				}
				names[lower(to)] = true
				continue
			default:
				continue
			}
			if names[lower(rr.Header().Name)] && !names[lower(to)] {
				names[lower(to)], grown = true, true
			}
		}
	}
	m.Answer = slices.DeleteFunc(m.Answer, func(rr mdns.RR) bool { return !names[lower(rr.Header().Name)] })
	m.Ns = slices.DeleteFunc(m.Ns, func(rr mdns.RR) bool {
		return len(m.Answer) > 0 && rr.Header().Rrtype == mdns.TypeNS || rr.Header().Rrtype == mdns.TypeTSIG
	})
}

// mixCase gives each letter of a name a random case. Escapes (\DDD) have none.
func mixCase(name string) string {
	b := []byte(name)
	for i, bits := 0, rand.Uint64(); i < len(b); i++ {
		if i%64 == 63 {
			bits = rand.Uint64()
		}
		if c := b[i] | 0x20; c >= 'a' && c <= 'z' {
			b[i] = c ^ byte(bits>>(i%64)&1)<<5
		}
	}
	return string(b)
}
