package integration

import (
	"testing"

	"github.com/shoalnet/shoal/internal/lab"
)

// This file says which tests take turns in a lab. A test that changes more than tidy undoes comes late, with a comment.

func TestContainersOnOneNode(t *testing.T) {
	t.Parallel()
	run := inTurns(t, "one", lab.Options{Nodes: 1, Containers: true})
	run("DockerSocketInTask", testDockerSocketInTask)
	run("DockerContainers", testDockerContainers)
	run("DockerIdioms", testDockerIdioms)
	run("WhatImagesSay", testWhatImagesSay)
	run("PublicImages", testPublicImages)
	run("LogDrivers", testLogDrivers)
}

func TestContainersOnTwoNodes(t *testing.T) {
	t.Parallel()
	run := inTurns(t, "duo", lab.Options{Nodes: 2, Containers: true})
	run("Containers", testContainers)
	run("NeededImagesStay", testNeededImagesStay)
	run("Volumes", testVolumes)
	run("StackRemovalWhileNodeIsDown", testStackRemovalWhileNodeIsDown)
	run("Deploy", testDeploy)
	run("OwnNetwork", testOwnNetwork)
	run("VolumePlugin", testVolumePlugin) // changes the agents' flags
}

func TestContainersOnThreeNodes(t *testing.T) {
	t.Parallel()
	run := inTurns(t, "three", lab.Options{Nodes: 3, Managers: 1, Containers: true})
	run("ImagesWithoutRegistry", testImagesWithoutRegistry)
	run("ReplicaStaysWithItsVolume", testReplicaStaysWithItsVolume) // drains nodes
}

func TestWithRegistry(t *testing.T) {
	t.Parallel()
	dir, mirrors := t.TempDir(), []string{"--registry-mirror", "http://" + dead, "--registry-mirror", "http://" + plain}
	turn := inTurns(t, "reg", trustRegistry(t, dir, lab.Options{Nodes: 2, AgentArgs: mirrors}))
	run := func(name string, test func(*testing.T, *registry)) {
		turn(name, func(t *testing.T, s site) { test(t, startRegistry(t, s, dir)) })
	}
	run("Registries", testRegistries)
	run("DockerImages", testDockerImages)
	run("DeployKeepsTasks", testDeployKeepsTasks)
	run("PullAfterLoad", testPullAfterLoad)
	run("LoadCompressed", testLoadCompressed)
	run("LoadedBuild", testLoadedBuild)
	run("FromLaptop", testFromLaptop)
	run("OldCopyOfATag", testOldCopyOfATag) // cuts node1 off from the registry
}

func TestManagerAndWorker(t *testing.T) {
	t.Parallel()
	run := inTurns(t, "pair", lab.Options{Unencrypted: true, Nodes: 2})
	run("HostBypass", testHostBypass)
	run("RemoteWays", testRemoteWays)
	run("Restart", testRestart)
	run("SessionsOutlastAgent", testSessionsOutlastAgent)
	run("AttachedBackends", testAttachedBackends)
	run("PortAdvice", testPortAdvice) // leaves a firewall's tables
}

func TestManagerAndWorkerForRaces(t *testing.T) {
	t.Parallel()
	run := inTurns(t, "pairr", withRaceDetector(t, lab.Options{Nodes: 2}))
	run("Doctor", testDoctor)
	run("SecretsAndConfigs", testSecretsAndConfigs)
}

func TestManagerAndTwoWorkers(t *testing.T) {
	run := inTurns(t, "trio", lab.Options{Unencrypted: true, Nodes: 3, Managers: 1})
	run("BalancingInSockets", testBalancingInSockets)
	run("CutOffNode", testCutOffNode)
	run("TakenVXLANPort", testTakenVXLANPort)
	run("Trace", testTrace)
	run("RouteCertificates", testRouteCertificates) // changes the proxy's settings
	run("Snapshot", testSnapshot)                   // adds a manager
}

func TestIdentities(t *testing.T) {
	t.Parallel()
	run := inTurns(t, "ident", lab.Options{Nodes: 3, Managers: 1})
	run("CopiedDisk", testCopiedDisk)
	run("AnotherAddress", testAnotherAddress)
	run("Trust", testTrust) // changes roles
}

func TestNodesWithoutCluster(t *testing.T) {
	t.Parallel()
	run := inTurns(t, "alone", lab.Options{Nodes: 2, NoInit: true})
	run("AgentRefuses", testAgentRefuses)
	run("AddressOnLoopback", testAddressOnLoopback) // changes the nodes' devices
}

func TestThreeManagers(t *testing.T) {
	t.Parallel()
	run := inTurns(t, "mgrs", labOptions())
	run("ContextBySSH", testContextBySSH)
	run("APathThatIsDead", testAPathThatIsDead)
	run("ANodeDiesAndComesBack", testANodeDiesAndComesBack)
}

func TestThreeManagersForRaces(t *testing.T) {
	t.Parallel()
	run := inTurns(t, "mgrsr", withRaceDetector(t, lab.Options{AgentArgs: []string{"--metrics-addr", ":9947"}}))
	run("Metrics", testMetrics)
	run("Partition", testPartition)
	run("ALeaderDies", testALeaderDies)
	run("Leave", testLeave) // makes node3 a worker
}

func TestThreeManagersAndWorker(t *testing.T) {
	t.Parallel()
	run := inTurns(t, "four", lab.Options{Nodes: 4, Managers: 3, Containers: true})
	run("Users", testUsers)
	run("NoRequestIsLost", testNoRequestIsLost)
	run("ForceNewCluster", testForceNewCluster)
}

func TestFloatingAddresses(t *testing.T) {
	t.Parallel()
	run := inTurns(t, "float", egressLab)
	run("AddressOutlivesItsHolder", testAddressOutlivesItsHolder)
	run("Egress", testEgress)
	run("PortsOfTwoNetworks", testPortsOfTwoNetworks)
	run("SmallUnderlay", testSmallUnderlay)
}
