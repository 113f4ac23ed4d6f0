package nft

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

// firewall makes up input for iptables-restore. net is the start of the addresses.
func firewall(rng *rand.Rand, net string) string {
	one := func(of ...string) string { return of[rng.IntN(len(of))] }
	not := func() string { return one("", "", "! ") }
	addr := func() string { return net + one("1", "2", "3") }
	port := func() string { return one("53", "80", "443") }
	match := func() string {
		proto := one("tcp", "udp")
		bits := map[bool]string{false: "/31", true: "/127"}[strings.Contains(net, ":")]
		return one("", not()+"-d "+addr()+one("", bits), not()+"-s "+addr(), not()+"-o "+one("lo", "l+", "eth0", "l")) + " " + one("", not()+"-p "+proto,
			fmt.Sprintf("-p %s %s--dport %s", proto, not(), one(port(), "50:90")),
			fmt.Sprintf("-p %s -m multiport %s%s %s", proto, not(), one("--dports", "--sports", "--ports"), one("53,443", "22,70:90", "1024:65535")),
			"-p tcp "+not()+"--syn",
			"-m conntrack "+not()+"--ctstate "+one("NEW", "ESTABLISHED,RELATED", "DNAT"),
			"-m state --state "+one("NEW", "ESTABLISHED"),
			"-m mark "+not()+"--mark "+one("5", "4/4", "0"),
			"-m addrtype "+not()+"--dst-type "+one("LOCAL", "MULTICAST"),
			fmt.Sprintf("-m iprange %s--dst-range %s2-%s3", not(), net, net))
	}
	var b strings.Builder
	fmt.Fprintf(&b, "*mangle\n-A OUTPUT %s -j MARK --set-mark 5\nCOMMIT\n", match())
	if to := addr(); rng.IntN(2) == 0 {
		if strings.Contains(net, ":") {
			to = "[" + to + "]"
		}
		fmt.Fprintf(&b, "*nat\n-A OUTPUT -p %s --dport %s -j %s\nCOMMIT\n", one("tcp", "udp"), port(), one("DNAT --to "+to+":"+port(), "REDIRECT --to-ports "+port()))
	}
	fmt.Fprintf(&b, "*filter\n:OUTPUT %s\n:more -\n:empty -\n", one("ACCEPT", "DROP"))
	for range 4 {
		fmt.Fprintf(&b, "-A OUTPUT %s %s\n", match(), one("-j ACCEPT", "-j DROP", "-j more", "-g more", "-j empty", "-j RETURN", ""))
		fmt.Fprintf(&b, "-A more %s -j %s\n", match(), one("ACCEPT", "DROP", "RETURN"))
	}
	return b.String() + "COMMIT\n"
}

// kernelDrops sends a packet, and tells whether the namespace's output rules have dropped it.
func kernelDrops(p *Packet) (bool, error) {
	dst := p.Dst().Addr()
	domain, to := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Addr: dst.As16()})
	if dst.Is4() {
		domain, to = unix.AF_INET, &unix.SockaddrInet4{Addr: dst.As4()}
	}
	fd, err := unix.Socket(domain, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
	if err != nil {
		return false, err
	}
	defer unix.Close(fd)
	if err = unix.Sendto(fd, p.IP, 0, to); errors.Is(err, unix.EPERM) {
		return true, nil
	}
	return false, err
}

// TestIptables compares Meet with the kernel, for made-up rules of each variant of iptables.
func TestIptables(t *testing.T) {
	needtest.Root(t)
	needtest.Programs(t, "iptables-nft", "iptables-legacy")
	for _, tool := range []string{"iptables-nft", "iptables-legacy", "ip6tables-nft", "ip6tables-legacy"} {
		t.Run(tool, func(t *testing.T) {
			net := map[bool]string{false: "10.9.0.", true: "fd09::"}[strings.HasPrefix(tool, "ip6")]
			verdicts := map[bool]int{}
			err := nl.DoNew(func() error {
				if out, err := exec.Command("sh", "-ec", "ip link set lo up; for i in 1 2 3; do ip addr add "+net+"$i dev lo; done").CombinedOutput(); err != nil {
					return fmt.Errorf("%w: %s", err, out)
				}
				if out, err := exec.Command(tool, "-t", "nat", "-S").CombinedOutput(); err != nil && strings.Contains(string(out), "insmod") {
					return errors.ErrUnsupported
				}
				for seed := range uint64(25) {
					if err := compareWithKernel(tool, net, seed, verdicts); err != nil {
						return fmt.Errorf("seed %d: %w", seed, err)
					}
				}
				return nil
			})
			switch {
			case errors.Is(err, errors.ErrUnsupported):
				t.Skip("the kernel lacks these tables")
			case err != nil:
				t.Fatal(err)
			case verdicts[true] < 50 || verdicts[false] < 50:
				t.Errorf("%d packets were dropped and %d passed: that proves little", verdicts[true], verdicts[false])
			}
		})
	}
}

func compareWithKernel(tool, net string, seed uint64, verdicts map[bool]int) error {
	rng := rand.New(rand.NewPCG(seed, 1))
	text := firewall(rng, net)
	cmd := exec.Command(tool + "-restore")
	cmd.Stdin = strings.NewReader("*nat\nCOMMIT\n" + text)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s\n%s", err, out, text)
	}
	rules, err := ReadRules()
	if err != nil {
		return err
	}
	for i := range 20 {
		end := func(port int) string {
			return netip.AddrPortFrom(netip.MustParseAddr(fmt.Sprint(net, 1+rng.IntN(3))), uint16(port)).String()
		}
		p := tcp(end(10000+20*int(seed)+i), end([]int{53, 80, 443}[rng.IntN(3)])) // a connection of its own
		if l4 := p.IP[p.header():]; rng.IntN(2) == 0 {
			p = NewPacket(p.Src().Addr(), p.Dst().Addr(), unix.IPPROTO_UDP, append(l4[:4:4], 0, 8, 0, 1))
		}
		what := fmt.Sprintf("protocol %d from %s to %s", p.Proto(), p.Src(), p.Dst())
		want, err := kernelDrops(p)
		if err != nil {
			return err
		}
		p.OIF, p.OIFIndex, p.IsLocal = "lo", 1, func(netip.Addr) bool { return true }
		d, err := rules.Meet(reserved.Output, p)
		if err != nil {
			return err
		}
		if verdicts[want]++; d.Dropped != want || len(d.Doubts)+len(d.Spares) > 0 {
			return fmt.Errorf("%s: the kernel drops it: %t; got %+v\n%s", what, want, d, text)
		}
	}
	return nil
}
