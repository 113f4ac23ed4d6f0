package host

import (
	"strconv"
	"time"

	vnl "github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/feature/evidence"
	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/spec"
)

// maxTracked is the size above which a table of conntrack isn't read.
const maxTracked = 50_000

// timeouts names the setting for each state. An entry's last packet is as old as its timeout has run down.
var timeouts = map[uint8]string{
	vnl.TCP_CONNTRACK_SYN_SENT: "syn_sent", vnl.TCP_CONNTRACK_SYN_RECV: "syn_recv", vnl.TCP_CONNTRACK_ESTABLISHED: "established",
	vnl.TCP_CONNTRACK_TIME_WAIT: "time_wait", vnl.TCP_CONNTRACK_CLOSE: "close",
}

func setting(name string) int {
	text, _ := nl.Sysctl("net/netfilter/nf_conntrack_" + name) // a missing one counts as 0
	n, _ := strconv.Atoi(text)
	return n
}

// Tracked implements evidence.Kernel.
func (*Kernel) Tracked(place *evidence.Place) (out []evidence.Outcome, err error) {
	err = nl.Do(place.Netns, func() error {
		if n := setting("count"); n == 0 || n > maxTracked {
			return nil
		}
		full := map[uint8]int{}
		for state, name := range timeouts {
			full[state] = setting("tcp_timeout_" + name)
		}
		for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
			conns, err := nft.Conns(family)
			if err != nil {
				return err
			}
			for _, c := range conns {
				// The kernel rounds the time that is left down.
				age := time.Duration(max(0, full[c.TCPState]-int(c.Timeout)-1)) * time.Second
				failed := c.TCPState <= vnl.TCP_CONNTRACK_SYN_RECV && age > evidence.AnswerTimeout
				decided := c.Assured || failed
				if c.Proto == unix.IPPROTO_TCP && age < evidence.Remembered && decided {
					out = append(out, outcomeOf(c, place, time.Now().Add(-age)))
				}
			}
		}
		return nil
	})
	return out, err
}

func outcomeOf(c nft.Conn, place *evidence.Place, at time.Time) evidence.Outcome {
	came := evidence.Sighting{At: at, Place: place, Kind: evidence.Tracked, Protocol: spec.TCP, Flags: evidence.SYN, Src: c.Orig.Src, Dst: c.Orig.Dst}
	went, answer := came, came
	went.Src, went.Dst = c.Reply.Dst, c.Reply.Src
	answer.Src, answer.Dst, answer.Notes = c.Orig.Dst, c.Orig.Src, evidence.Back
	o := evidence.Outcome{State: evidence.Failed, Since: at, Tried: at, Opening: evidence.Trail{came, went}, End: evidence.EndUnknown}
	switch {
	case c.Assured:
		o.State, o.Opened, o.End = evidence.Answered, at, ""
	case c.TCPState == vnl.TCP_CONNTRACK_SYN_RECV:
		o.Stage, o.Lost = evidence.FirstAnswer, evidence.Trail{answer}
	default:
		o.Stage, o.Lost = evidence.FirstPacket, o.Opening
	}
	return o
}
