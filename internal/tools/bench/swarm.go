package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// swarm is two of Docker's daemons on the lab's underlay, each with a container on an overlay network.
type swarm struct {
	dir            string
	daemons        []docker
	flags          string // of the daemons
	version        string
	client, server place
}

// swarmServer is the address of swarm.server.
const swarmServer = "10.97.0.102"

// start makes the swarm on the machines docker1 and docker2. Call stop also if it fails.
func (s *swarm) start(b *bench) (err error) {
	if s.dir, err = os.MkdirTemp("", "shoal-bench-"); err != nil {
		return err
	}
	image := filepath.Join(s.dir, "whoami.tar")
	if err := imageOf(image, "whoami:1", filepath.Join(b.bin, "whoami")); err != nil {
		return err
	}
	for _, name := range []string{"docker1", "docker2"} {
		dir := filepath.Join(s.dir, name)
		if err := os.Mkdir(dir, 0o700); err != nil {
			return err
		}
		d, err := dockerdIn(dir, image, []string{"nsenter", "--net=" + b.ns(name).path()}, s.flags+" --cgroup-parent /"+filepath.Base(s.dir))
		if s.daemons = append(s.daemons, d); err != nil {
			return err
		}
	}
	do := func(daemon int, args ...string) (out string) {
		if err == nil {
			out, err = s.daemons[daemon].do(args...)
		}
		return out
	}
	container := func(daemon int, addr string) place {
		name := fmt.Sprintf("c%d", daemon)
		do(daemon, "run", "-d", "--pull", "never", "--name", name, "--network", "app", "--ip", addr, "whoami:1")
		return place(fmt.Sprintf("/proc/%d/root%s", s.daemons[daemon].cmd.Process.Pid, do(daemon, "inspect", "-f", "{{.NetworkSettings.SandboxKey}}", name)))
	}
	s.version = do(0, "version", "-f", "{{.Server.Version}}")
	do(0, "swarm", "init", "--advertise-addr", "172.30.0.211")
	do(1, "swarm", "join", "--token", do(0, "swarm", "join-token", "-q", "worker"), "172.30.0.211:2377")
	do(0, "network", "create", "-d", "overlay", "--attachable", "--subnet", "10.97.0.0/24", "app")
	s.client, s.server = container(0, "10.97.0.101"), container(1, swarmServer)
	return err
}

// stop ends the daemons with their containers, and removes their files and control groups.
func (s *swarm) stop() error {
	if s.dir == "" {
		return nil
	}
	for _, d := range s.daemons {
		d.stop()
	}
	roots, err := filepath.Glob("/sys/fs/cgroup/*/" + filepath.Base(s.dir))
	for _, root := range append(roots, "/sys/fs/cgroup/"+filepath.Base(s.dir)) {
		var groups []string
		_ = filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error { // each root may be absent
			if err == nil && e.IsDir() {
				groups = append(groups, path)
			}
			return err
		})
		for _, g := range slices.Backward(groups) {
			err = errors.Join(err, os.Remove(g))
		}
	}
	return errors.Join(err, os.RemoveAll(s.dir))
}
