package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/testkit/imagefile"
	"github.com/shoalnet/shoal/internal/testkit/recordings"
)

// labTimeout bounds all labs of a release.
const labTimeout = 20 * time.Minute

// site is a lab whose agents run releases.
type site struct {
	*lab.Lab
	ctx context.Context
	out string // gets the cluster's files
}

// recordLab runs the release's binary on labs, and saves their files. It returns the logs of their managers.
// The newest release also gets a cluster that has passed through all older ones.
func recordLab(r *release, older []*release) (logs []recordings.Log, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), labTimeout)
	defer cancel()
	out, err := os.MkdirTemp("", "shoal-record")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(out)
	err = onLab(ctx, r, filepath.Join(out, "own"), lab.Options{Unencrypted: true, Nodes: 2, Containers: true},
		func(s site) error { return s.script("everything", r.level, "") })
	if err != nil {
		return nil, err
	}
	err = onLab(ctx, r, filepath.Join(out, "locked"), lab.Options{Nodes: 1, NoInit: true},
		func(s site) error { return s.script("locked", r.level, s.NodeList[0].Addr.String()) })
	if err != nil {
		return nil, err
	}
	readable := []string{"own"}
	if r.newest {
		readable = append(readable, "mixed")
		err = onLab(ctx, older[0], filepath.Join(out, "mixed"), lab.Options{Unencrypted: true, Nodes: 3, Containers: true},
			func(s site) error { return s.passThrough(slices.Concat(older, []*release{r})) })
		if err != nil {
			return nil, err
		}
	}
	for _, name := range readable {
		l, err := r.player.replayStore("lab-"+name, filepath.Join(out, name, "node1", "raft", "log.db"))
		if err != nil {
			return nil, err
		}
		logs = append(logs, l)
	}
	archive, err := exec.Command("tar", "-C", out, "--sort=name", "--owner=0", "--group=0", "--numeric-owner", "-c", ".").Output()
	if err != nil {
		return nil, fmt.Errorf("tar: %w", err)
	}
	return logs, r.save(recordings.LabArchive, archive)
}

// onLab starts a lab of a release, and lets use work with it. Then it keeps the cluster's files in out.
func onLab(ctx context.Context, r *release, out string, o lab.Options, use func(site) error) (err error) {
	// The path of the binary can get into the files, so it is in the lab's own directory.
	o.Name, o.Binary = "record", "/run/shoal-lab-record/bin/shoal"
	if err := errors.Join(os.MkdirAll(out, 0o755), install(r, o.Binary)); err != nil {
		return err
	}
	l, err := lab.Up(ctx, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.Down(context.WithoutCancel(ctx))) }()
	s := site{l, ctx, out}
	if o.Containers {
		if err := s.loadImage(); err != nil {
			return err
		}
	}
	if err := use(s); err != nil {
		return err
	}
	return s.keep()
}

// install copies the release's binary to a path.
func install(r *release, path string) error {
	binary, err := r.build("shoal", "")
	if err != nil {
		return err
	}
	return exec.Command("install", "-D", binary, path).Run()
}

// loadImage gives all nodes the image whoami:1.
func (s site) loadImage() error {
	program, err := os.ReadFile("bin/whoami")
	if err != nil {
		return fmt.Errorf("%w: run 'make build' first", err)
	}
	image, err := imagefile.New(runtime.GOARCH, object{"Cmd": []string{"/whoami"}}, imagefile.File{Name: "whoami", Mode: 0o755, Data: program})
	if err != nil {
		return err
	}
	archive, err := image.Archive("whoami:1")
	if err != nil {
		return err
	}
	file := filepath.Join(s.Dir, "whoami.tar")
	if err := os.WriteFile(file, archive, 0o644); err != nil {
		return err
	}
	for _, n := range s.NodeList {
		if _, err := s.Run(s.ctx, n.Name, "shoal", "image", "load", "-i", file); err != nil {
			return err
		}
	}
	return nil
}

// script runs a part of lab.sh.
func (s site) script(part string, level int, step string) error {
	_, err := s.Run(s.ctx, "node1", "sh", ownDir+"/lab.sh", part, strconv.Itoa(level), s.out, step)
	return err
}

// passThrough upgrades a lab of the first release to each other one, node by node, and uses the cluster in between.
func (s site) passThrough(releases []*release) error {
	level, step := releases[0].level, 0
	if err := s.script("mixed", level, "0"); err != nil {
		return err
	}
	for _, r := range releases[1:] {
		if err := install(r, s.Binary); err != nil {
			return err
		}
		for i, n := range s.Nodes() {
			if i == len(s.NodeList)-1 {
				level = r.level
			}
			if err := s.restart(n, level); err != nil {
				return fmt.Errorf("upgrade of %s to %s: %w", n.Name, r.version, err)
			}
			step++
			if err := s.script("mixed", level, strconv.Itoa(step)); err != nil {
				return err
			}
		}
	}
	return nil
}

// restart starts the installed binary on a node, and waits until the node has a leader and a level.
func (s site) restart(n lab.Node, level int) error {
	if err := s.endAgent(n); err != nil {
		return err
	}
	if err := s.Start(s.ctx, n.Name); err != nil {
		return err
	}
	return s.await(func() bool {
		var info struct {
			Leader       string
			ClusterLevel int `json:"cluster_level"`
		}
		text, _ := s.Run(s.ctx, n.Name, "shoal", "info", "-o", "json") // a failure leaves info empty
		_ = json.Unmarshal([]byte(text), &info)
		return info.Leader != "" && info.ClusterLevel == level
	})
}

func (s site) endAgent(n lab.Node) error {
	if err := syscall.Kill(n.PID, syscall.SIGTERM); err != nil {
		return err
	}
	return s.await(func() bool { return !n.Running() })
}

func (s site) await(done func() bool) error {
	for !done() {
		if err := s.ctx.Err(); err != nil {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
	return nil
}

// keep saves a snapshot, ends the agents, and copies their data directories.
func (s site) keep() error {
	// The agents write some files only every few seconds.
	time.Sleep(10 * time.Second)
	if _, err := s.Run(s.ctx, "node1", "shoal", "snapshot", "save", filepath.Join(s.out, "snapshot")); err != nil {
		return err
	}
	time.Sleep(time.Second) // until each manager has the snapshot's last entry
	for _, n := range s.Nodes() {
		if err := s.endAgent(n); err != nil {
			return err
		}
	}
	for _, n := range s.NodeList {
		out, err := exec.Command("cp", "-ax", filepath.Join(n.Dir, "data"), filepath.Join(s.out, n.Name)).CombinedOutput()
		if err != nil {
			return fmt.Errorf("cp: %w: %s", err, out)
		}
	}
	return nil
}
