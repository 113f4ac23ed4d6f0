// Package kernel reads the counters that package requests keeps.
package kernel

import (
	"errors"
	"net/netip"
	"os"
	"strconv"
	"strings"

	"github.com/google/nftables"

	"github.com/shoalnet/shoal/internal/feature/requests"
	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// Reader is a requests.Reader.
type Reader struct{}

var _ requests.Reader = Reader{}

// Task implements requests.Reader. Its cost doesn't grow with the number of connections.
func (Reader) Task(netns string) (requests.Counts, error) {
	all := map[string]uint64{}
	err := nl.Do(netns, func() error {
		for _, file := range []string{"snmp", "netstat", "snmp6"} {
			b, err := os.ReadFile("/proc/thread-self/net/" + file)
			if err != nil && file != "snmp6" { // a kernel can be without IPv6
				return err
			}
			parse(string(b), all)
		}
		return nil
	})
	return requests.Counts{Accepted: all["Tcp:PassiveOpens"], Reset: all["Tcp:OutRsts"], Dropped: all["TcpExt:ListenOverflows"],
		Received: all["IpExt:InOctets"] + all["Ip6InOctets"] - all["Ip6InMcastOctets"],
		Sent:     all["IpExt:OutOctets"] + all["Ip6OutOctets"] - all["Ip6OutMcastOctets"]}, err
}

// Answers implements requests.AnswerReader.
func (Reader) Answers(netns string) (requests.Answers, error) {
	a, err := nl.WatchAnswers(netns)
	if err != nil {
		return nil, err
	}
	return a, nil
}

// parse reads the counters that aren't 0. A line has a name and a value, or a group's names,
// whose values are on the next line: see proc_net(5).
func parse(text string, into map[string]uint64) {
	set := func(group, name, value string) {
		if n, err := strconv.ParseUint(value, 10, 64); err == nil && n > 0 {
			into[group+name] = n
		}
	}
	var names []string
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		switch {
		case len(fields) == 2 && !strings.HasSuffix(fields[0], ":"):
			set("", fields[0], fields[1])
		case len(fields) > 0 && len(fields) == len(names) && fields[0] == names[0]:
			for i := range fields {
				set(names[0], names[i], fields[i])
			}
		default:
			names = fields
		}
	}
}

// Refused implements requests.Reader.
func (Reader) Refused(netns string) (map[netip.Addr]uint64, error) {
	out := map[netip.Addr]uint64{}
	err := nl.Do(netns, func() error {
		for _, family := range []nftables.TableFamily{nftables.TableFamilyIPv4, nftables.TableFamilyIPv6} {
			elems, err := nft.Elems(family, reserved.TableVIP, reserved.SetRefused)
			if err != nil && !errors.Is(err, nft.ErrNoSet) {
				return err
			}
			for _, e := range elems {
				if vip, ok := netip.AddrFromSlice(e.Key); ok {
					out[vip] = e.Packets
				}
			}
		}
		return nil
	})
	return out, err
}
