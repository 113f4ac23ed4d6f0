package world

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// userContext is the name of the cluster's context on each laptop.
const userContext = "prod"

// Command is a command line of shoal or docker.
type Command struct {
	Args  []string
	Node  *Node
	User  string // who types it on a laptop; empty: root on the node
	Dir   string // empty: the world's
	Input string
	// LoseAnswer cuts root's connection after the agent has carried out the first change.
	LoseAnswer bool
	JSONErrors bool // for Result.Change
}

// Result is the end of a command.
type Result struct {
	Stdout, Stderr string
	Code           int // -1: it didn't start, or was killed
	TimedOut       bool
}

// Err returns nil for the exit status 0.
func (r Result) Err() error {
	if r.Code == 0 {
		return nil
	}
	return fmt.Errorf("exit status %d: %s", r.Code, strings.TrimSpace(r.Stderr))
}

// Change returns what the error of a command of shoal says of its change: "none", "pending" or "unknown". It returns ""
// if there is no such error.
func (r Result) Change() string {
	var e struct{ Change string }
	text := strings.TrimSpace(r.Stderr)
	_ = json.Unmarshal([]byte(text[strings.LastIndex(text, "\n")+1:]), &e)
	return e.Change
}

// Env returns the variables with which shoal and docker act as root on a node, or as a user. An empty one must be
// unset: Docker 20.10 ignores its context if DOCKER_HOST exists.
func (w *World) Env(n *Node, user string) map[string]string {
	env := map[string]string{
		"PATH": cmp.Or(w.binaries, binaries) + ":" + os.Getenv("PATH"), "HOME": filepath.Join(w.Dir, "home", cmp.Or(user, "root")),
		"SHOAL_SOCKET": "", "SHOAL_CONTEXT": "", "DOCKER_HOST": "", "DOCKER_CONTEXT": "",
		"GOGC": "400", // a short command spends much of its time in its first collections
	}
	if user == "" {
		env["SHOAL_SOCKET"], env["DOCKER_HOST"] = n.Socket(), "unix://"+n.DockerSocket()
	} else {
		env["SHOAL_CONTEXT"], env["DOCKER_CONTEXT"] = userContext, userContext
	}
	return env
}

// Run runs a command. It presses Ctrl-C when ctx ends, or after Patience.
func (w *World) Run(ctx context.Context, c Command) Result {
	ctx, cancel := context.WithTimeout(ctx, Patience)
	defer cancel()
	env := w.Env(c.Node, c.User)
	if c.JSONErrors {
		env["SHOAL_ERRORS"] = "json"
	}
	if c.LoseAnswer {
		socket, stop, err := w.LosingSocket(c.Node)
		if err != nil {
			return Result{Stderr: err.Error(), Code: -1}
		}
		defer stop()
		env["SHOAL_SOCKET"] = socket
	}
	argv := slices.Concat(c.Node.enter, []string{"env"}, c.Args) // env searches the command's own PATH
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	for name, value := range env {
		if value != "" {
			cmd.Env = append(cmd.Env, name+"="+value)
		}
	}
	if c.Input != "" {
		cmd.Stdin = strings.NewReader(c.Input)
	}
	var stdout, stderr strings.Builder
	cmd.Dir, cmd.Stdout, cmd.Stderr = cmp.Or(c.Dir, w.Dir), &stdout, &stderr
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(os.Interrupt) }, 10*time.Second
	if err := cmd.Run(); cmd.ProcessState == nil {
		stderr.WriteString(err.Error())
	}
	return Result{stdout.String(), stderr.String(), cmd.ProcessState.ExitCode(), ctx.Err() == context.DeadlineExceeded}
}
