package dnstest

import (
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	mdns "github.com/miekg/dns"
)

// Resolver answers questions for addresses by UDP until the test ends. It knows one name, also in reverse,
// and says of all others that there are none, for a good while. It changes names to lower
// case, and takes its time for the one it knows.
func Resolver(t testing.TB, pc net.PacketConn, name string, addr netip.Addr, takes time.Duration) {
	t.Helper()
	started, ended := make(chan struct{}), make(chan struct{})
	srv := &mdns.Server{PacketConn: pc, NotifyStartedFunc: func() { close(started) }, Handler: mdns.HandlerFunc(func(w mdns.ResponseWriter, r *mdns.Msg) {
		q := &r.Question[0]
		q.Name = strings.ToLower(q.Name)
		m := new(mdns.Msg).SetReply(r)
		reverse, _ := mdns.ReverseAddr(addr.String()) // no question has the name ""
		switch {
		case q.Name == reverse && q.Qtype == mdns.TypePTR:
			m.Answer = []mdns.RR{&mdns.PTR{Hdr: mdns.RR_Header{Name: q.Name, Rrtype: mdns.TypePTR, Class: mdns.ClassINET, Ttl: 300}, Ptr: name + "."}}
		case q.Name != name+".":
			m.Rcode = mdns.RcodeNameError
			m.Ns = []mdns.RR{&mdns.SOA{Hdr: mdns.RR_Header{Name: ".", Rrtype: mdns.TypeSOA, Class: mdns.ClassINET, Ttl: 900}, Ns: "a.", Mbox: "b.", Minttl: 900}}
		case q.Qtype == mdns.TypeA:
			time.Sleep(takes)
			m.Answer = []mdns.RR{&mdns.A{Hdr: mdns.RR_Header{Name: q.Name, Rrtype: mdns.TypeA, Class: mdns.ClassINET, Ttl: 300}, A: addr.AsSlice()}}
		}
		_ = w.WriteMsg(m)
	})}
	go func() {
		defer close(ended)
		_ = srv.ActivateAndServe()
	}()
	<-started
	t.Cleanup(func() {
		_ = srv.Shutdown()
		<-ended
	})
}
