package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Columns and rows of the run that counts instructions.
const (
	titleCounts = "thousand instructions"
	headSwarms  = "Swarm ÷ this"

	opConnection = "a new connection"
	opKept       = "a request on an open one"
	opUDP        = "a UDP request"

	byVIP       = "virtual IP"
	byAddress   = "address"
	byOwnPort   = "port at the replica's node"
	byOtherPort = "port at another node"
)

var countProbes = []probe{
	counted(opConnection, (*sockets).newConnection), counted(opKept, (*sockets).keptRequest), counted(opUDP, (*sockets).udpRequest),
}

// instructions compares the work for a packet with that of a real Swarm. It needs a guest of 'scripts/vm/run --steady'.
func (b *bench) instructions() (err error) {
	say("lab up (%s)", b.dataPath)
	var s swarm
	defer func() {
		err = errors.Join(err, s.stop(), b.removeOthers())
		_, derr := b.shoal("lab", "down", "--name", b.lab)
		err = errors.Join(err, derr)
	}()
	if _, err := b.shoal("lab", "up", "--encrypt=false", "--name", b.lab, "--nodes", "2", "--no-containers", "--data-path", b.dataPath); err != nil {
		return err
	}
	plain, err1 := b.countedWays("app", "Shoal", "", 8085)
	ruled, err2 := b.countedWays("ruled", "Shoal "+wayRuled, "--allow-from service=ruled-client --allow-from 172.30.0.0/24", 8086)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	say("a swarm of two")
	theirs, err := s.countedWays(b)
	if err != nil {
		return err
	}
	var groups [][]way
	for i := range theirs {
		groups = append(groups, []way{theirs[i], plain[i], ruled[i]})
	}
	got := samples{}
	for r := range b.rounds {
		if err := got.round(r, slices.Concat(groups...), countProbes...); err != nil {
			return err
		}
	}
	version, release, err := guestKernel()
	if err != nil {
		return err
	}
	got.printCounts(version, groups)
	fmt.Printf("The guest's kernel is %s, and Docker's version %s.\n\n", release, s.version)
	return nil
}

// printCounts prints the instructions of the operations. The first way of each group is Swarm's.
func (s samples) printCounts(version string, groups [][]way) {
	fmt.Printf("| Linux %s, %s | %s | %s | %s | %[4]s | %[6]s | %[4]s |\n|---|%[7]s\n",
		version, titleCounts, opConnection, headSwarms, opKept, opUDP, strings.Repeat("---|", 6))
	for _, ways := range groups {
		for _, w := range ways {
			fmt.Printf("| %s |", w.name)
			for _, column := range []string{opConnection, opKept, opUDP} {
				own, swarms := median(s[column][w.name]), median(s[column][ways[0].name])
				fmt.Printf(" %s | %.2f |", digits(own), swarms/own)
			}
			fmt.Println()
		}
	}
	fmt.Println()
}

// threeWays are the ways to a server on the second of two nodes.
func (b *bench) threeWays(system string, client, server place, vip, node1, node2 string, port int) []way {
	outside := b.ns("underlay")
	return []way{
		{byVIP + ": " + system, client, server, vip, countPort},
		{byOwnPort + ": " + system, outside, server, node2, port},
		{byOtherPort + ": " + system, outside, server, node1, port},
	}
}

func (b *bench) countedWays(network, system, flags string, port int) ([]way, error) {
	client, server := network+"-client", network+"-server"
	var vip string
	for _, line := range []string{
		"net create " + network,
		fmt.Sprintf("svc create -q --name %s --network %s --constraint node.name==node1 -- sleep 1d", client, network),
		fmt.Sprintf("svc create -q --name %[1]s --network %[2]s --constraint node.name==node2 -p %[3]d:%[4]d -p %[3]d:%[4]d/udp %[5]s -- %[6]s",
			server, network, port, countPort, flags, filepath.Join(b.bin, "whoami")),
		"svc ls -f name=" + server + " --format {{.VirtualIP}}",
	} {
		var err error
		if vip, err = b.on("node1", strings.Fields("shoal "+line)...); err != nil {
			return nil, err
		}
	}
	from, err1 := b.taskNS("node1-task-" + client)
	at, err2 := b.taskNS("node2-task-" + server)
	return b.threeWays(system, from, at, strings.TrimSpace(vip), "172.30.0.1", "172.30.0.2", port), errors.Join(err1, err2)
}

// countedWays starts the swarm in a guest, with a service on its second node.
func (s *swarm) countedWays(b *bench) ([]way, error) {
	if err := s.startInGuest(b); err != nil {
		return nil, err
	}
	manager, worker := s.daemons[0], s.daemons[1]
	publish := fmt.Sprintf("8085:%d", countPort)
	if _, err := manager.do("service", "create", "-q", "--no-resolve-image", "--name", "server", "--network", "app",
		"--constraint", "node.role==worker", "-p", publish, "-p", publish+"/udp", "whoami:1"); err != nil {
		return nil, err
	}
	vips, err1 := manager.do("service", "inspect", "-f", "{{range .Endpoint.VirtualIPs}}{{.Addr}} {{end}}", "server")
	id, err2 := worker.do("ps", "-q", "-f", "name=server")
	key, err3 := worker.do("inspect", "-f", "{{.NetworkSettings.SandboxKey}}", id)
	if err := errors.Join(err1, err2, err3); err != nil {
		return nil, err
	}
	vip, _, _ := strings.Cut(vips[max(strings.Index(vips, "10.97."), 0):], "/")
	time.Sleep(5 * time.Second) // nothing tells when the other node has heard of the replica
	server := place(fmt.Sprintf("/proc/%d/root%s", worker.cmd.Process.Pid, key))
	return b.threeWays("Swarm", s.client, server, vip, "172.30.0.211", "172.30.0.212", 8085), nil
}
