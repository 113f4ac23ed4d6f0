package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/delayline"
	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// farBridge joins a router's uplink to the far end of its delay line.
const farBridge = "far"

func (l *Lab) siteDir(r *Router) string { return filepath.Join(l.Dir, "site-"+r.Name) }

// setDelay puts the delay line into a router's uplink, or takes it out if the site has no delay.
func (l *Lab) setDelay(ctx context.Context, r *Router) error {
	if r.Delay == 0 {
		return nl.Do(r.Netns, func() error { return l.plug(uplink, wan) })
	}
	socket, s := filepath.Join(l.siteDir(r), "line.sock"), delayline.Setting{Delay: r.Delay, Jitter: r.Jitter}
	if delayline.Set(socket, s) != nil {
		if err := l.startLine(ctx, r, socket, s); err != nil {
			return fmt.Errorf("start the delay line: %w", err)
		}
	}
	return nl.Do(r.Netns, func() error {
		return errors.Join(l.addBridge(farBridge), l.plug(delayline.Near, wan), l.plug(delayline.Far, farBridge), l.plug(uplink, farBridge))
	})
}

// startLine starts a delay line as a daemon in the router's namespace, where Down finds it.
func (l *Lab) startLine(ctx context.Context, r *Router, socket string, s delayline.Setting) error {
	if err := errors.Join(os.MkdirAll(l.siteDir(r), 0o700), os.RemoveAll(socket)); err != nil {
		return err
	}
	log, err := os.Create(filepath.Join(l.siteDir(r), "line.log"))
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(l.Binary, "lab", "delay-line", socket)
	cmd.Dir, cmd.Stdout, cmd.Stderr = "/", log, log
	cmd.Env = append(os.Environ(), l.Env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := nl.Do(r.Netns, cmd.Start); err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }() // ends with the process
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		err := delayline.Set(socket, s)
		if err == nil {
			return nil
		}
		if !alive(cmd.Process.Pid) {
			return fmt.Errorf("it ended at once: %s", lastLine(log.Name()))
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("it does not answer: %w: see %s", err, log.Name())
		case <-time.After(10 * time.Millisecond):
		}
	}
}
