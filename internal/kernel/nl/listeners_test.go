package nl

import (
	"net"
	"os"
	"slices"
	"syscall"
	"testing"
)

func TestListeners(t *testing.T) {
	l, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	f, err := l.File()
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var info os.FileInfo
	if info, err = f.Stat(); err != nil {
		t.Fatal(err)
	}
	want := Listener{l.Addr().(*net.TCPAddr).AddrPort(), uint32(info.Sys().(*syscall.Stat_t).Ino)}
	if got, err := Listeners(); err != nil || !slices.Contains(got, want) {
		t.Errorf("%v, %v; want %v among them", got, err, want)
	}
}
