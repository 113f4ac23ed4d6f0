package fstab

import (
	"context"
	"fmt"
	"hash/crc32"
	"log/slog"
	"os/exec"
	"slices"
	"strings"
	"time"
)

const (
	commandTime = 30 * time.Second
	// orderEvery is how soon Order notices a mount that comes while no task starts.
	orderEvery = 10 * time.Second
)

// runner runs one of systemd's commands, and returns its output.
type runner func(ctx context.Context, command ...string) (string, error)

func run(ctx context.Context, command ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTime)
	defer cancel()
	out, err := exec.CommandContext(ctx, command[0], command[1:]...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", command[0], err, strings.TrimSpace(string(out)))
	}
	return string(out), err
}

// jobs returns the units that systemd is starting or about to start. A machine without systemd has none.
func (t *Table) jobs(ctx context.Context) (units []string) {
	out, _ := t.systemd(ctx, "systemctl", "list-jobs", "--no-legend", "--plain", "--full")
	for line := range strings.Lines(out) {
		if f := strings.Fields(line); len(f) > 2 && f[2] != "stop" { // ID, unit, type, state
			units = append(units, f[1])
		}
	}
	return units
}

// Order makes systemd stop a service before it unmounts the table's file systems at shutdown, until ctx ends. Tasks
// then have their files until they have stopped.
//
// After= in the service would also delay its start. So a transient unit comes between it and what is already mounted.
func (t *Table) Order(ctx context.Context, service string, log *slog.Logger) {
	tick := time.NewTicker(orderEvery)
	defer tick.Stop()
	ordered, warned := map[string]bool{}, false
	for {
		if err := t.order(ctx, service, ordered); err != nil && !warned && ctx.Err() == nil {
			warned = true
			log.Warn("can't order the shutdown, so tasks may lose a mount before they have stopped; retrying", "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-t.due:
		}
	}
}

func (t *Table) orderSoon() {
	select {
	case t.due <- struct{}{}:
	default:
	}
}

// order handles the mounts whose units aren't in ordered yet, and adds them.
func (t *Table) order(ctx context.Context, service string, ordered map[string]bool) error {
	// Every service stops before the disks that the boot waits for.
	present, _ := t.split(slices.DeleteFunc(t.entries(), func(e entry) bool { return !e.remote && !e.optional || ordered[e.unit()] }))
	var units []string
	for _, e := range present {
		if !ordered[e.unit()] {
			units = append(units, e.unit())
		}
	}
	if len(units) == 0 {
		return nil
	}
	// The value of After= is unescaped once.
	after := strings.ReplaceAll(strings.Join(units, " "), `\`, `\\`)
	name := fmt.Sprintf("%s-mounts-%08x.service", strings.TrimSuffix(service, ".service"), crc32.ChecksumIEEE([]byte(after)))
	if _, err := t.systemd(ctx, "systemctl", "is-active", name); err != nil { // else an earlier agent has made it
		if _, err := t.systemd(ctx, "systemd-run", "--unit", name, "--description", "Keeps file systems mounted until Shoal's tasks have stopped",
			"--collect", "--remain-after-exit", "-p", "After="+after, "-p", "Before="+service, "-p", "PartOf="+service, "true"); err != nil {
			return err
		}
	}
	for _, u := range units {
		ordered[u] = true
	}
	return nil
}
