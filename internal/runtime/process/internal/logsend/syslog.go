package logsend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// sendTime is how long a syslog server may take to accept a connection or a line.
const sendTime = 10 * time.Second

// Severities of RFC 5424, section 6.2.1.
const (
	severityError = 3
	severityInfo  = 6
)

// syslog writes to a syslog server. Package log/syslog can't connect from another network namespace.
type syslog struct {
	dial             func(ctx context.Context, network, address string) (net.Conn, error)
	network, address string
	facility         int
	format           string
	host, tag        string

	conn net.Conn // nil: not connected
}

func toSyslog(cfg Config, tag string) (receiver, error) {
	c := cfg.Spec.Log
	host, _ := os.Hostname()
	// A space or a line's end in the tag would end the header.
	s := &syslog{dial: cfg.Dial, format: c.Format, host: cmp.Or(host, "-"), tag: strings.Join(strings.Fields(tag), "_")}
	var err error
	if s.facility, err = c.SyslogFacility(); err != nil {
		return nil, err
	}
	s.network, s.address, err = c.SyslogAddress()
	return s.send, err
}

func (s *syslog) send(ctx context.Context, l line) error {
	if len(l.text) == 0 {
		return nil // servers drop these, or take the next line for their text
	}
	if s.conn != nil && closedByPeer(s.conn) {
		s.hangUp()
	}
	if s.conn == nil {
		conn, err := s.connect(ctx)
		if err != nil {
			return err
		}
		s.conn = conn
	}
	_ = s.conn.SetWriteDeadline(time.Now().Add(sendTime))
	_, err := s.conn.Write(s.message(l))
	if err != nil {
		s.hangUp()
	}
	return err
}

func (s *syslog) hangUp() {
	_ = s.conn.Close()
	s.conn = nil
}

func (s *syslog) connect(ctx context.Context) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, sendTime)
	defer cancel()
	conn, err := s.dial(ctx, cmp.Or(s.network, "unixgram"), cmp.Or(s.address, "/dev/log"))
	if errors.Is(err, syscall.EPROTOTYPE) { // the socket is of the other kind
		other := map[string]string{"": "unix", "unixgram": "unix", "unix": "unixgram"}[s.network]
		return s.dial(ctx, other, cmp.Or(s.address, "/dev/log"))
	}
	return conn, err
}

// closedByPeer reports whether the server has closed a TCP connection. The next write would succeed, and be lost.
func closedByPeer(conn net.Conn) (closed bool) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return false
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return true
	}
	err = raw.Control(func(fd uintptr) {
		n, _, err := syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
		closed = err == nil && n == 0 || errors.Is(err, syscall.ECONNRESET)
	})
	return closed || err != nil
}

// message returns a line with its header.
func (s *syslog) message(l line) []byte {
	priority := 8*s.facility + severityInfo
	if l.stderr {
		priority = 8*s.facility + severityError
	}
	switch s.format {
	case spec.SyslogRFC3164:
		return fmt.Appendf(nil, "<%d>%s %s %s[%d]: %s\n", priority, l.at.Format(time.Stamp), s.host, s.tag, os.Getpid(),
			l.text)
	case spec.SyslogRFC5424, spec.SyslogRFC5424Micro:
		layout := time.RFC3339
		if s.format == spec.SyslogRFC5424Micro {
			layout = "2006-01-02T15:04:05.000000Z07:00"
		}
		tag := cmp.Or(s.tag, "-")
		return fmt.Appendf(nil, "<%d>1 %s %s %.48s %d %.32s - %s\n", priority, l.at.Format(layout), s.host, tag,
			os.Getpid(), tag, l.text)
	}
	return fmt.Appendf(nil, "<%d>%s %s[%d]: %s\n", priority, l.at.Format(time.Stamp), s.tag, os.Getpid(), l.text)
}
