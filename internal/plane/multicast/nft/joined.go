package nft

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"strconv"
	"strings"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// Joined implements multicast.Kernel. Linux tells of memberships by netlink only since 6.14, so it reads /proc.
func (*Kernel) Joined(netns string) (map[string][]netip.Addr, error) {
	out := map[string][]netip.Addr{}
	err := nl.Do(netns, func() error {
		v4, err := os.ReadFile("/proc/thread-self/net/igmp")
		if err != nil {
			return err
		}
		v6, err := os.ReadFile("/proc/thread-self/net/igmp6")
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a kernel without IPv6 lacks it
			return err
		}
		parseIGMP(string(v4), out)
		parseIGMP6(string(v6), out)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the multicast groups of %s: %w", netns, err)
	}
	return out, nil
}

// parseIGMP reads lines "INDEX\tDEVICE : …". Each is followed by an indented line for each group, which begins with
// the address as a hexadecimal number in the machine's byte order.
func parseIGMP(text string, out map[string][]netip.Addr) {
	device := ""
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		switch {
		case len(fields) < 2:
		case line[0] != '\t':
			device, _, _ = strings.Cut(fields[1], ":")
		default:
			if n, err := strconv.ParseUint(fields[0], 16, 32); err == nil {
				out[device] = append(out[device], netip.AddrFrom4([4]byte(binary.NativeEndian.AppendUint32(nil, uint32(n)))))
			}
		}
	}
}

// parseIGMP6 reads lines "INDEX DEVICE ADDRESS …".
func parseIGMP6(text string, out map[string][]netip.Addr) {
	for line := range strings.Lines(text) {
		if fields := strings.Fields(line); len(fields) > 2 {
			if b, err := hex.DecodeString(fields[2]); err == nil && len(b) == 16 {
				out[fields[1]] = append(out[fields[1]], netip.AddrFrom16([16]byte(b)))
			}
		}
	}
}
