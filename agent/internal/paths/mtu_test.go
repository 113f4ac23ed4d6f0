package paths

import (
	"fmt"
	"net/netip"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/node/doctortest"
	"github.com/shoalnet/shoal/spec"
)

// longProber delivers packets of up to limit bytes.
type longProber struct {
	limit, route int
	came         []func(func(netip.Addr, uint16))
}

func (*longProber) Check() error { return nil }

func (*longProber) Close() error { return nil }

func (p *longProber) Send(netip.Addr, uint16) error { return nil }

func (p *longProber) SendSize(to netip.Addr, seq uint16, size int) error {
	if size > p.route {
		return os.NewSyscallError("sendto", unix.EMSGSIZE)
	}
	if size <= p.limit {
		p.came = append(p.came, func(f func(netip.Addr, uint16)) { f(to, seq) })
	}
	return nil
}

func (p *longProber) Read(f func(netip.Addr, uint16)) error {
	for _, c := range p.came {
		c(f)
	}
	p.came = nil
	return nil
}

func TestDoctorOnMTU(t *testing.T) {
	for limit, want := range map[int]string{
		1450: "ok packets of full length arrive",
		1370: "error the network between self and n2 drops packets longer than 1420 bytes, but the interfaces have an MTU of 1500",
	} {
		peers := []mtuPeer{{name: "n2", router: spec.RouterAddr(2), sizes: sizesTo(1500)}}
		measureMTU(t.Context(), &longProber{limit: limit, route: 1450}, peers, spec.VXLANOverhead4)
		doctortest.Says(t, fmt.Sprint(limit), doctortest.Lines(mtuFindings("self", []string{"eth0"}, peers)), want)
	}
}
