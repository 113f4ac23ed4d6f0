package serviceflags_test

import (
	"slices"
	"strings"
	"testing"
)

// A way is one of the places that each setting of a service must reach.
type way uint

const (
	viaAPI way = 1 << iota
	viaClone
	viaStore
	viaCreate
	viaUpdate
	viaDocker
	viaStack
	viaEffect

	viaFlags = viaCreate | viaUpdate
	viaUsers = viaFlags | viaDocker | viaStack
)

// exceptions lists the ways that fields don't go, and why. The name of a struct stands for all its fields.
var exceptions = []struct {
	fields string
	ways   way
	reason string
}{
	// These are no settings of a service.
	{"Task.Attach Task.AutoRemove Task.Restart Task.NetworkOf Task.Owner Networks.Iface", viaUsers,
		"only single tasks have it"},
	{"Task.PIDOf Task.IPCOf Ports.RangeStart Ports.RangeEnd", viaUsers, "only single tasks have it"},
	{"Task.Container.HostNamespaces Task.Resources.CPUShares Task.Resources.CpusetCPUs", viaUsers &^ viaStack,
		"only 'run' and stack files set it"},
	{"Task.Resources.MemoryLow", viaUsers, "as in Docker, only 'run' sets it"},
	{"Docker", viaUsers, "it records what a client of Docker's API posted"},
	{"Task.Secrets.ID Task.Configs.ID", viaFlags | viaStack, "users give the name, which is then looked up"},
	{"ForceUpdate", viaCreate | viaStack, "it counts the forced updates"},
	{"Name Mode", viaUpdate, "it can't be changed"},
	{"Task.Container.RegistryAuth", viaDocker | viaStack, "the login is sent beside the spec"},

	// Docker has these, and its 'service' commands have no flag for them.
	{"Platforms", viaFlags | viaStack, "Docker's client takes it from the image"},
	{"Task.Stdin Task.Health.Exec", viaFlags, "'docker service' has no flag for it"},
	{"Task.Resources.MemorySwap", viaFlags, "only 'run', stack files and Docker's API set it"},
	{"Task.Container.Mounts.CreateSrc", viaFlags, "only 'run --volume', stack files and Docker's API set it"},

	// Docker's services lack these.
	{"AllowFrom AllowTo Balance OnMissingVolume AutoRebalance Ports.Addr Ports.Floating Egress", viaDocker, "Swarm lacks it"},
	{"Volumes", viaUsers, "these are settings of a volume: 'volume update', 'backup set' and a stack's volumes set them"},
	{"SharesFiles", viaFlags | viaStack, "single-writer sets it, with the value false"},
	{"SharesFiles Task.SingleWriter Task.WriterLease Backends BackendCheck BackendConstraints", viaDocker, "Swarm lacks it"},
	{"StableAddresses Networks.ReplicaAddrs Networks.MAC", viaDocker, "Swarm lacks it"},
	{"Networks.ReplicaAddrs Networks.MAC", viaStack, "the plan of a deploy sets it, where the cluster allows the address"},
	{"Networks.Spare", viaUsers, "a deploy sends it for its other services, and it isn't stored"},
	{"Routes Schedule ScheduleTimezone ScheduleOverlap ScheduleMissed SchedulePaused", viaDocker, "Swarm lacks it, and a label sets it"},
	{"Task.Container.API", viaDocker | viaStack, "Swarm and Compose lack it, and a label sets it"},
	{"Attach ListenTimeout Ports.NAT", viaDocker | viaStack, "Swarm and Compose lack it"},
	{"Task.Container.Privileged Task.Container.Devices Task.Container.ShmSize Task.Container.Pull", viaDocker,
		"Docker has it only for single containers"},
	{"Task.Expose Networks.Addrs", viaDocker | viaStack, "Docker has it only for single containers"},
	{"Task.Links", viaDocker, "Docker has it only for single containers"},
}

// TestEveryField carries a value of each field of spec.ServiceSpec through each way. It names every way that a field
// doesn't go, with the file to edit. docs/design/extending.md has the steps, under "Add a service setting".
func TestEveryField(t *testing.T) {
	all := allFields()
	created, updated, deployed := createExamples(t), updateExamples(t), stackExamples(t)
	keys := &keyProbe{t: t, flags: created}
	stored, acting := storedFields(t), actingCode(t)
	for _, w := range []struct {
		way   way
		name  string
		check func(field) (problem string)
	}{
		{viaAPI, "viaAPI", checkAPI(t)},
		{viaClone, "viaClone", checkClone},
		{viaStore, "viaStore", func(f field) string { return checkStore(t, f, stored) }},
		{viaCreate, "viaCreate", func(f field) string { return checkFlag(f, "create", created) }},
		{viaUpdate, "viaUpdate", func(f field) string { return checkFlag(f, "update", updated) }},
		{viaDocker, "viaDocker", func(f field) string { return checkDocker(t, f, slices.Concat(created, deployed)) }},
		{viaStack, "viaStack", func(f field) string { return checkStack(f, deployed, keys) }},
		{viaEffect, "viaEffect", func(f field) string { return checkEffect(f, acting) }},
	} {
		for _, f := range all {
			switch problem, reason := w.check(f), reasonFor(f, w.way); {
			case problem != "" && reason == "" && w.way&(viaUsers|viaEffect) != 0:
				t.Errorf("%s: %s\n\tIf that is intended, add %s and the reason to exceptions in %s/fields_test.go.",
					f.path, problem, w.name, flagsDir)
			case problem != "" && reason == "":
				t.Errorf("%s: %s", f.path, problem)
			case problem == "" && reason != "":
				t.Errorf("%s: the exception %s (%q) is out of date: remove it from %s/fields_test.go",
					f.path, w.name, reason, flagsDir)
			}
		}
	}
	for _, e := range exceptions {
		for name := range strings.FieldsSeq(e.fields) {
			if !slices.ContainsFunc(all, func(f field) bool { return f.in(name) }) {
				t.Errorf("%s is not a field: remove it from exceptions in %s/fields_test.go", name, flagsDir)
			}
		}
	}
}

// reasonFor returns why a field doesn't go a way, or "" if it should.
func reasonFor(f field, w way) string {
	for _, e := range exceptions {
		if e.ways&w != 0 && slices.ContainsFunc(strings.Fields(e.fields), f.in) {
			return e.reason
		}
	}
	return ""
}
