package peer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/shoalnet/shoal/internal/model/distance"
)

// machineSilence is how long the other machine's kernel may be silent on a patient connection.
const machineSilence = 4 * time.Second

// meshIdle is how long such a connection in the mesh waits before a keepalive. A resting node hears of its leader sooner.
const meshIdle = 12 * time.Second

// PatientManagers is Managers for workers. Its connections end within seconds if a manager's
// machine is gone, but outlast a busy process at either end. If a thousand workers connected again
// because the leader is slow, their handshakes would keep it slow.
func (p *Peer) PatientManagers() *http.Client {
	c := client(func(ctx context.Context, _, addr string) (net.Conn, error) {
		c, err := p.Dial(ctx, addr, ProtoAPI, IsManager)
		if err != nil {
			return nil, err
		}
		if err := c.tune(watchMachine); err != nil {
			c.Close()
			return nil, &HandshakeError{addr, fmt.Errorf("turn on TCP keepalives: %w", err)}
		}
		return c, nil
	})
	t := c.Transport.(*http.Transport)
	t.HTTP2 = &http.HTTP2Config{SendPingTimeout: 20 * time.Second, PingTimeout: 15 * time.Second,
		MaxEncoderHeaderTableSize: workerHeaders}
	// Without TLS of its own, net/http would dial again after this time even if the connection is in
	// use. The manager closes idle connections.
	t.IdleConnTimeout = 0
	return c
}

// watchMachine has the kernel end a connection after machineSilence, idle or not (tcp(7)). In the mesh it outlasts the
// repair of its way.
func watchMachine(c *net.TCPConn) error {
	silence, idle := machineSilence, machineSilence/2
	if meshed(c) {
		silence, idle = distance.Dead, meshIdle
	}
	return errors.Join(setUserTimeout(c, silence),
		c.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: idle, Interval: time.Second}))
}
