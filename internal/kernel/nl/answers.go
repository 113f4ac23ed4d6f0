package nl

import (
	"errors"
	"fmt"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"
)

// Answers tells whether the servers of a namespace answer their TCP clients. The kernel reports each connection that
// ends, so short ones count, too.
type Answers struct {
	diag  *Diag
	ended int // a netlink socket
	buf   []byte
}

const (
	tcpEnded, tcp6Ended = 1, 3 // SKNLGRP_INET_TCP_DESTROY and SKNLGRP_INET6_TCP_DESTROY (linux/sock_diag.h)
	tcpCloseWait        = 8
)

// WatchAnswers begins to watch a named namespace, which lives until Close.
func WatchAnswers(name string) (a *Answers, err error) {
	a = &Answers{ended: -1, buf: make([]byte, 8<<10)}
	if a.diag, err = OpenDiag(name); err != nil {
		return nil, err
	}
	if err := Do(name, func() (err error) {
		if a.ended, err = unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_INET_DIAG); err != nil {
			return err
		}
		return unix.Bind(a.ended, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: 1<<(tcpEnded-1) | 1<<(tcp6Ended-1)})
	}); err != nil {
		a.Close()
		return nil, fmt.Errorf("watch the connections of %s: %w", name, err)
	}
	return a, nil
}

// Close lets the namespace go.
func (a *Answers) Close() {
	a.diag.Close()
	if a.ended >= 0 {
		_ = unix.Close(a.ended) // it has nothing to flush
	}
}

// Sample reports whether a server has lately sent data to a client from elsewhere, and whether one has kept such a
// client waiting.
func (a *Answers) Sample() (answered, unanswered bool, _ error) {
	var ports []uint16
	for _, r := range tcpListening {
		all, err := r.sources(a.diag.socket)
		if err != nil {
			return false, false, err
		}
		for _, at := range all {
			ports = append(ports, at.Port())
		}
	}
	judge := func(msg []byte, ended bool) {
		const second, lately = 1000, 3000 // milliseconds
		own, client := diagSource(msg), diagAddr(msg, diagRemoteAddr)
		info, ok := tcpInfoOf(msg)
		switch {
		case !ok || !slices.Contains(ports, own.Port()) || !fromElsewhere(own) || client == own.Addr() || client.IsUnspecified():
		case info.Data_segs_out > 0:
			answered = answered || ended || info.Last_data_sent < lately
		case info.Last_data_sent >= second || ended && info.Data_segs_in > 0: // without data, that time is its age
			unanswered = true
		}
	}
	a.eachEnded(func(msg []byte) { judge(msg, true) })
	for _, r := range inBothFamilies(unix.IPPROTO_TCP, 1<<tcpEstablished|1<<tcpCloseWait) {
		if answered { // a busy server has many connections
			break
		}
		r.extensions = 1 << (diagInfo - 1)
		if _, err := listSockets(r, a.diag.socket, func(msg []byte) struct{} { judge(msg, false); return struct{}{} }); err != nil {
			return false, false, err
		}
	}
	return answered, unanswered, nil
}

// eachEnded reads the reports that the socket has had room for.
func (a *Answers) eachEnded(read func(msg []byte)) {
	const most = 1000 // of a server that ends connections faster than they are read
	for range most {
		n, err := unix.Read(a.ended, a.buf)
		if errors.Is(err, unix.ENOBUFS) {
			continue
		} else if err != nil {
			return
		}
		all, _ := syscall.ParseNetlinkMessage(a.buf[:n]) // a damaged one tells nothing
		for _, m := range all {
			read(m.Data)
		}
	}
}
