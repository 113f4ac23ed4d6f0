package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// swarm is some of Docker's daemons. After start there are two on the lab's underlay, each with a container on an
// overlay network.
type swarm struct {
	dir            string
	daemons        []docker
	flags          string // of the daemons
	version        string
	client, server place
}

// swarmServer is the address of swarm.server.
const swarmServer = "10.97.0.102"

// startDaemons starts a daemon on each machine. Call stop also if it fails.
func (s *swarm) startDaemons(b *bench, machines []place) (err error) {
	if s.dir, err = os.MkdirTemp("", "shoal-bench-"); err != nil {
		return err
	}
	image := filepath.Join(s.dir, "whoami.tar")
	if err := imageOf(image, "whoami:1", filepath.Join(b.bin, "whoami")); err != nil {
		return err
	}
	for i, m := range machines {
		dir := filepath.Join(s.dir, fmt.Sprint("docker", i+1))
		if err := os.Mkdir(dir, 0o700); err != nil {
			return err
		}
		d, err := dockerdIn(dir, image, []string{"nsenter", "--net=" + m.path()}, s.flags+" --cgroup-parent /"+filepath.Base(s.dir))
		if s.daemons = append(s.daemons, d); err != nil {
			return err
		}
	}
	s.version = s.do(&err, 0, "version", "-f", "{{.Server.Version}}")
	return err
}

// do runs a command at a daemon, unless an earlier one has failed.
func (s *swarm) do(err *error, daemon int, args ...string) (out string) {
	if *err == nil {
		say("docker %s", strings.Join(args[:2], " "))
		out, *err = s.daemons[daemon].do(args...)
	}
	return out
}

// start makes the swarm on the machines docker1 and docker2. Call stop also if it fails.
func (s *swarm) start(b *bench) error {
	err := s.startDaemons(b, []place{b.ns("docker1"), b.ns("docker2")})
	do := func(daemon int, args ...string) string { return s.do(&err, daemon, args...) }
	do(0, "swarm", "init", "--advertise-addr", "172.30.0.211")
	do(1, "swarm", "join", "--token", do(0, "swarm", "join-token", "-q", "worker"), "172.30.0.211:2377")
	s.client, s.server = s.network(&err, "app", "10.97.0.")
	return err
}

// network makes an overlay network with a container at each daemon, unless an earlier command has failed. Their names
// end with 1 and 2, and their addresses with 101 and 102.
func (s *swarm) network(err *error, name, prefix string) (first, second place) {
	s.do(err, 0, "network", "create", "-d", "overlay", "--attachable", "--subnet", prefix+"0/24", name)
	container := func(daemon int) place {
		own := fmt.Sprint(name, daemon+1)
		s.do(err, daemon, "run", "-d", "--pull", "never", "--name", own, "--network", name, "--ip", fmt.Sprint(prefix, 101+daemon), "whoami:1", "-http", "")
		key := s.do(err, daemon, "inspect", "-f", "{{.NetworkSettings.SandboxKey}}", own)
		if *err != nil {
			return ""
		}
		return place(fmt.Sprintf("/proc/%d/root%s", s.daemons[daemon].cmd.Process.Pid, key))
	}
	return container(0), container(1)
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

// startInGuest is start for a guest of scripts/vm/run. It makes the two machines.
func (s *swarm) startInGuest(b *bench) error {
	// The guest's root is no disk. Docker's virtual IPs hang unless new namespaces begin with forwarding on.
	s.flags = "--storage-driver vfs --exec-opt native.cgroupdriver=cgroupfs"
	if err := errors.Join(os.Setenv("DOCKER_RAMDISK", "1"), nl.SetSysctl("net.ipv4.ip_forward", "1"), b.dockerMachines()); err != nil {
		return err
	}
	if err := s.start(b); err != nil {
		return err
	}
	return b.plainSwitch()
}

// plainSwitch turns br_netfilter off for the underlay. Docker loads that module, but a switch has no firewall.
func (b *bench) plainSwitch() error {
	return b.ns("underlay").do(func() error { return nl.SetSysctl("net.bridge.bridge-nf-call-iptables", "0") })
}

// guestKernel returns the kernel's version, such as 6.1, and its whole release.
func guestKernel() (version, release string, err error) {
	if release, err = nl.Sysctl("kernel.osrelease"); err != nil {
		return "", "", err
	}
	return strings.Join(strings.SplitN(release, ".", 3)[:2], "."), release, nil
}
