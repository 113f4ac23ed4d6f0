package main

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"syscall"

	"github.com/prometheus/procfs"

	"github.com/shoalnet/shoal/internal/testkit/fleet"
)

// process is a crew, as the measuring process sees it.
type process struct {
	first, count int
	cmd          *exec.Cmd
	in           *gob.Encoder
	out          *gob.Decoder
}

// startProcess starts a crew. One with many agents yields to those with one, which stand for
// machines of their own.
func startProcess(ctx context.Context, o options, first, count int) (*process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	p := &process{first: first, count: count}
	if err := p.addresses(ctx, "add"); err != nil {
		return nil, err
	}
	argv, env := []string{self, "-first", strconv.Itoa(first), "-count", strconv.Itoa(count), "-dir", o.dir, "-large-above", strconv.Itoa(o.largeAbove), "-cores", strconv.Itoa(o.cores)}, os.Environ()
	if count > 1 {
		argv = append([]string{"nice", "-n", "10"}, argv...)
		env = append(env, fmt.Sprintf("GOMAXPROCS=%d", max(1, runtime.NumCPU()*count/o.nodes)))
		// A crew stalls while its garbage is collected, so it uses its share of the memory first.
		var machine syscall.Sysinfo_t
		if syscall.Sysinfo(&machine) == nil {
			each := min(int64(machine.Totalram)*int64(machine.Unit)*3/4/int64(o.nodes), 4*agentHeap)
			env = append(env, "GOGC=off", fmt.Sprintf("GOMEMLIMIT=%d", int64(count)*each))
		}
	}
	p.cmd = exec.CommandContext(context.WithoutCancel(ctx), argv[0], argv[1:]...) // see kill
	p.cmd.Env, p.cmd.Stderr, p.cmd.SysProcAttr = env, os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	in, err := p.cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	p.in, p.out = gob.NewEncoder(in), gob.NewDecoder(out)
	return p, p.cmd.Start()
}

// addresses adds the addresses of the crew's nodes to the loopback device, or deletes them.
func (p *process) addresses(ctx context.Context, verb string) error {
	in := bytes.NewBufferString("link set lo up\n")
	for i := range p.count {
		fmt.Fprintf(in, "address %s %s/32 dev lo\n", verb, fleet.At(base, p.first+i))
	}
	cmd := exec.CommandContext(ctx, "ip", "-batch", "-")
	cmd.Stdin = in
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s the agents' addresses: %w: %s", verb, err, out)
	}
	return nil
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill()
	_ = p.cmd.Wait()
}

func (p *process) ask(o order) (a answer, err error) {
	if err = p.in.Encode(o); err == nil {
		err = p.out.Decode(&a)
	}
	if err == nil && a.Err != "" {
		err = errors.New(a.Err)
	}
	if err != nil {
		err = fmt.Errorf("the agents from n%d on: %w", p.first, err)
	}
	return a, err
}

// usage returns the CPU seconds that processes have used, and their resident memory in MB.
func usage(ps ...*process) (cpu float64, mb int) {
	for _, p := range ps {
		proc, err := procfs.NewProc(p.cmd.Process.Pid)
		if err != nil {
			continue // the next order fails
		}
		if stat, err := proc.Stat(); err == nil {
			cpu, mb = cpu+stat.CPUTime(), mb+stat.ResidentMemory()>>20
		}
	}
	return cpu, mb
}
