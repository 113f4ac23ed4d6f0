// Package porttest gives tests ports that stay free until they use them.
package porttest

import (
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"testing"
)

// The ports lie below those that the kernel gives to connections and to listeners without a port.
const first, count = 10000, 10000

var tried atomic.Int32

// Free returns a port of 127.0.0.1 that is free for TCP and UDP. No test of any process gets it again before t has ended.
func Free(t testing.TB) int {
	t.Helper()
	for range count {
		port := first + (os.Getpid()*100+int(tried.Add(1)))%count
		var config net.ListenConfig
		// An abstract socket is a lock that ends with its process.
		lock, err := config.Listen(t.Context(), "unix", fmt.Sprint("@shoal-test-port-", port))
		if err != nil {
			continue
		}
		if isFree(t, port) {
			t.Cleanup(func() { _ = lock.Close() })
			return port
		}
		_ = lock.Close()
	}
	t.Fatalf("no port from %d to %d is free", first, first+count-1)
	return 0
}

func isFree(t testing.TB, port int) bool {
	var config net.ListenConfig
	addr := fmt.Sprint("127.0.0.1:", port)
	tcp, err := config.Listen(t.Context(), "tcp", addr)
	if err != nil {
		return false
	}
	_ = tcp.Close()
	udp, err := config.ListenPacket(t.Context(), "udp", addr)
	if err != nil {
		return false
	}
	_ = udp.Close()
	return true
}
