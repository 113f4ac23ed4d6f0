package wireguard

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/base/trim"
	"github.com/shoalnet/shoal/internal/kernel/fdmsg"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/kernel/sidecar"
)

// Dispatch runs the process of a device if the arguments name it.
func Dispatch(args []string) (handled bool, exitCode int) {
	if len(args) < 2 || args[1] != command {
		return false, 0
	}
	ln, err := sidecar.Listener(command, "shoal-wireguard")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return true, 1
	}
	serve(ln)
	return true, 0
}

// greetPause is how long the first handshake of a new process may take. It doubles with each try.
const greetPause = 500 * time.Millisecond

// process is the state of a device's process.
type process struct {
	binary string
	tun    *vxlanTUN
	dev    *device.Device // nil before the request Start
	former []wgtypes.Key  // see request.Greet
}

// serve answers agents, one request at a time. It returns when the device is deleted, or if none comes.
func serve(ln *net.UnixListener) {
	ctx, stop := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	context.AfterFunc(ctx, func() { _ = ln.Close() })
	wg.Go(func() { trim.Run(ctx) })
	unused := time.AfterFunc(2*startTime, stop)
	p := &process{binary: sidecar.Binary()}
	for ctx.Err() == nil {
		agent, err := ln.AcceptUnix()
		if err != nil {
			sleep.For(ctx, 50*time.Millisecond) // no more files, for now
			continue
		}
		started := p.dev != nil
		if p.answer(agent); !started && p.dev != nil {
			unused.Stop()
			wg.Go(func() { p.greet(ctx) })
			wg.Go(func() {
				defer stop()
				select {
				case <-p.dev.Wait():
				case <-ctx.Done():
				}
			})
		}
	}
}

func (p *process) answer(agent *net.UnixConn) {
	defer agent.Close()
	_ = agent.SetDeadline(time.Now().Add(answerTime))
	var req request
	fds, err := fdmsg.ReceiveLarge(agent, &req)
	if err != nil {
		return
	}
	r := reply{Binary: p.binary}
	if req.Start && p.dev == nil && len(fds) == 1 {
		err = p.start(req, fds[0])
	} else {
		fdmsg.CloseFDs(fds)
		err = p.do(req, &r)
	}
	if err != nil {
		r.Err, r.PortInUse = err.Error(), errors.Is(err, unix.EADDRINUSE)
	}
	_ = agent.SetDeadline(time.Now().Add(answerTime))
	_ = fdmsg.SendLarge(agent, r) // the agent asks again
}

func (p *process) do(req request, r *reply) (err error) {
	switch {
	case req.Start, p.dev == nil && (req.Set != "" || req.MTU != 0):
		return errors.New("the request doesn't fit the state of WireGuard's process")
	case req.Set != "":
		return p.dev.IpcSet(req.Set)
	case req.MTU != 0:
		p.tun.setMTU(req.MTU)
	case p.dev != nil:
		r.MTU, _ = p.tun.MTU() // never fails
		r.State, err = p.dev.IpcGet()
	}
	return err
}

// start runs WireGuard on a TUN device's file.
func (p *process) start(req request, fd int) error {
	t, err := newTUN(fd, req.MTU)
	if err != nil {
		return err
	}
	// Anybody can cause errors with packets, so they aren't logged.
	dev := device.NewDevice(t, &sheddingBind{Bind: conn.NewDefaultBind()}, device.NewLogger(device.LogLevelSilent, ""))
	err = nl.Do(req.Netns, func() error {
		return whileTaken(unix.EADDRINUSE, func() error { // a failure makes the device forget its port
			if err := dev.IpcSet(req.Set); err != nil {
				return err
			}
			return dev.Up()
		})
	})
	if err == nil {
		err = dropPrivileges()
	}
	if err != nil {
		dev.Close()
		return err
	}
	p.tun, p.dev, p.former = t, dev, req.Greet
	return nil
}

// greet begins handshakes with the peers that had a session with the process before. WireGuard itself repeats one only
// after 5 s, so this tries again sooner.
func (p *process) greet(ctx context.Context) {
	for pause := greetPause; pause < device.RekeyTimeout/2; pause *= 2 {
		text, _ := p.dev.IpcGet() // without a state there are no peers
		state, _ := parseDevice(text)
		for _, is := range state.Peers {
			peer := p.dev.LookupPeer(device.NoisePublicKey(is.PublicKey))
			if peer == nil || !is.LastHandshakeTime.IsZero() || !slices.Contains(p.former, is.PublicKey) {
				continue
			}
			if pause > greetPause {
				peer.ExpireCurrentKeypairs() // allows the next handshake
			}
			_ = peer.SendHandshakeInitiation(false)
		}
		if len(p.former) == 0 || !sleep.For(ctx, pause) {
			return
		}
	}
}

// dropPrivileges changes the user of all threads. No core dump or debugger gets the keys afterwards.
func dropPrivileges() error {
	const user = reserved.WireGuardUser
	if err := errors.Join(syscall.Setgroups(nil), syscall.Setgid(user), syscall.Setuid(user)); err != nil {
		return fmt.Errorf("change to user %d: %w", user, err)
	}
	return os.NewSyscallError("prctl", unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0))
}
