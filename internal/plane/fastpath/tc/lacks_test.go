package tc

import (
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestLacksOf: in a guest with Linux 6.1 or 6.12, the kernel lacks just what LacksOf says of its version.
func TestLacksOf(t *testing.T) {
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		t.Fatal(err)
	}
	release := unix.ByteSliceToString(u.Release[:])
	for _, version := range []string{"6.1", "6.12"} {
		want, known := LacksOf(version)
		if !known {
			t.Fatalf("version %s is unknown", version)
		}
		got := Lacks{}.Here()
		if os.Getenv("SHOAL_TEST_VM") != "" && strings.HasPrefix(release, version+".") && got != want {
			t.Errorf("Linux %s lacks %+v, want %+v", release, got, want)
		}
		if !got.Large && want.Here() != want {
			t.Errorf("a new kernel as %s lacks %+v, want %+v", version, want.Here(), want)
		}
	}
}

// TestLargePacketsMeetTheKernel: where a program can't take the headers off a large packet, the bypass sends it and
// doesn't receive it.
func TestLargePacketsMeetTheKernel(t *testing.T) {
	if !CanBypass() {
		t.Skip("the kernel has no host bypass")
	}
	c := buildLacking(t, true, Lacks{Large: true})
	client, server := c.connect(addrB)
	c.passesBy(client, server, "host1", "host2")
	before := c.count("host2", "passed")
	for range talkRounds {
		c.send(client, server, 6000)
		c.send(server, client, 1)
	}
	if seen := c.count("host2", "passed") - before; seen < talkRounds {
		t.Errorf("the receiver's rules saw %d packets of %d large messages", seen, talkRounds)
	}
	c.passesBy(client, server, "host1", "host2")
}
