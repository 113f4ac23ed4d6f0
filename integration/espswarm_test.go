package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

// TestESPBesideSwarm: both nodes are also in a swarm with an encrypted overlay. Neither system's IPsec disturbs the other's,
// while the swarm begins, Shoal's keys rotate, and the swarm ends.
func TestESPBesideSwarm(t *testing.T) {
	w := newESPLab(t, "both", lab.Options{Nodes: 2, Managers: 1, AgentArgs: []string{"--gossip-port", "8946"}})
	needtest.Programs(t, "dockerd", "docker")
	w.uses("esp", "")
	engines := w.swarmBeside()
	asks := func() {
		t.Helper()
		w.eventually(slow(20*time.Second), func() error {
			out, err := engines[0].run("", "docker", "exec", "client", "/load", "-n", "3", "-timeout", "10s", "http://server/")
			if err == nil && w.parseLoad(out).OK != 3 {
				err = fmt.Errorf("in the swarm: %s", out)
			}
			return err
		})
	}
	asks()
	w.wantIn("the xfrm states", w.shell(w.hosts[0], "ip xfrm state"), "mode transport")
	box := w.inbox(w.routes[routeFar])
	w.losesNothing(box, "beside", func() {
		w.ok("node1", "shoal net rotate-keys --timeout %s", slow(time.Minute))
		w.uses("esp", "")
		asks()
		for _, d := range []*dockerEngine{engines[1], engines[0]} {
			d.must("swarm leave --force")
		}
	})
	w.uses("esp", "")
}

// swarmBeside starts a swarm with a container on each node. It shares the port of VXLAN, because Docker 20.10 encrypts no other.
func (w espLab) swarmBeside() (engines []*dockerEngine) {
	// The guest's root is no disk, and without udev nothing loads modules.
	dockerd := filepath.Join(w.TempDir(), "dockerd")
	script := "#!/bin/sh\nmodprobe br_netfilter\nDOCKER_RAMDISK=1 exec dockerd --storage-driver vfs --exec-opt native.cgroupdriver=cgroupfs \"$@\"\n"
	w.must(os.WriteFile(dockerd, []byte(script), 0o700)) //nolint:gosec // it is a program
	for _, n := range w.NodeList {
		dir := filepath.Join(w.Dir, "docker-"+n.Name)
		w.must(os.Mkdir(dir, 0o700))
		engines = append(engines, w.dockerEngine(n.Name, dir, dockerd))
	}
	w.must(nl.Do(w.underlayNetns(), func() error { return nl.SetSysctl("net.bridge.bridge-nf-call-iptables", "0") }))
	first := w.addrOf("node1") + ":2378"
	engines[0].must("swarm init --listen-addr %s --advertise-addr %[1]s", first)
	engines[1].must("swarm join --listen-addr %s:2378 --token %s %s", w.addrOf("node2"), engines[0].must("swarm join-token -q worker"), first)
	engines[0].must("network create -d overlay --attachable --opt encrypted secret")
	engines[0].must("run -d --name client --network secret tools")
	engines[1].must("run -d --name server --network secret tools")
	return engines
}
