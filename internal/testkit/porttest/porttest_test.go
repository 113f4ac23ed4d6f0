package porttest

import (
	"fmt"
	"net"
	"testing"
)

func TestFreeSkipsPortsInUse(t *testing.T) {
	var bound int
	t.Run("an ended test", func(t *testing.T) { bound = Free(t) })
	udp, err := new(net.ListenConfig).ListenPacket(t.Context(), "udp", fmt.Sprint("127.0.0.1:", bound))
	if err == nil { // else another process has it, which serves as well
		t.Cleanup(func() { _ = udp.Close() })
	}
	given := Free(t)
	tried.Store(0) // as in another process that begins its search at the same port
	if got := Free(t); got == bound || got == given {
		t.Errorf("got %d, although %d is bound and %d was given out", got, bound, given)
	}
}
