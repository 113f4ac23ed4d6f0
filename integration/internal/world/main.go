package world

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"

	"github.com/shoalnet/shoal/internal/testkit/fleet/sim"
)

// scratchVariable tells the tests' process its temporary directory, and that it has its namespaces.
const scratchVariable = "SHOAL_WORLD_SCRATCH"

var (
	binaries string // the directory with the built shoal
	memory   string // a tmpfs, so that simulated nodes don't wait for a busy disk
)

// Main is the body of a TestMain. It runs the tests in a child process with its own network and mounts, so they reach
// nothing else, and leave nothing behind. The tests mostly wait, so parallel is their default of -test.parallel.
func Main(run func() int, parallel int) int {
	code, err := 1, error(nil)
	if scratch := os.Getenv(scratchVariable); scratch == "" {
		code, err = isolate()
	} else if err = errors.Join(furnish(scratch), flag.Set("test.parallel", strconv.Itoa(parallel))); err == nil {
		code = run()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "can't set up the tests:", err)
	}
	return code
}

func isolate() (int, error) {
	scratch, err := os.MkdirTemp("/tmp", "shoal") // short, because sockets are below it
	if err != nil {
		return 1, err
	}
	defer os.RemoveAll(scratch)
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Args[0], cmd.Stdout, cmd.Stderr = os.Args[0], os.Stdout, os.Stderr
	cmd.Env = append(os.Environ(), scratchVariable+"="+scratch)
	if os.Getenv("SHOAL_BIN") == "" {
		if err := build(scratch, "cmd/shoal"); err != nil {
			return 1, err
		}
		cmd.Env = append(cmd.Env, "SHOAL_BIN="+scratch)
	}
	runtime.LockOSThread() // the child gets Pdeathsig when this thread ends
	// The child inherits this, if it is allowed. Many agents share its time, and starved managers lose their leader.
	_ = syscall.Setpriority(syscall.PRIO_PROCESS, 0, -10)
	attr := &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL, Setsid: true}
	if cmd.SysProcAttr = attr; os.Geteuid() != 0 {
		attr.Cloneflags = syscall.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
	}
	if err := cmd.Run(); cmd.ProcessState == nil {
		return 1, fmt.Errorf("they need root or user namespaces: %w", err)
	}
	return cmd.ProcessState.ExitCode(), nil
}

func furnish(scratch string) (err error) {
	// Most kernels share the processors among sessions first, and each agent of a lab beside the tests is one.
	_ = os.WriteFile("/proc/self/autogroup", []byte("-5"), 0)
	if binaries, err = filepath.Abs(os.Getenv("SHOAL_BIN")); err != nil {
		return err
	}
	if err := os.Setenv("PATH", os.Getenv("PATH")+":/usr/sbin"); err != nil {
		return err
	}
	ip := exec.Command("ip", "-batch", "-")
	ip.Stdin = strings.NewReader(sim.Network)
	if out, err := ip.CombinedOutput(); err != nil {
		return fmt.Errorf("set up the network: %w: %s", err, out)
	}
	memory = filepath.Join(scratch, "m")
	return errors.Join(os.Mkdir(memory, 0o755), os.NewSyscallError("mount", syscall.Mount("tmpfs", memory, "tmpfs", 0, "")))
}

// build compiles a program of this module into a directory, as make build does.
func build(dir, program string) error {
	cmd := exec.Command("go", "build", "-trimpath", "-o", dir+"/", "github.com/shoalnet/shoal/"+program)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build %s: %w\n%s", program, err, out)
	}
	return nil
}
