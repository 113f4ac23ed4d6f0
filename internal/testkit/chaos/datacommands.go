package chaos

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/testkit/records"
)

// This file has the services and the commands of a round of data. Shoal may refuse any command.

// volumeImage is image with a VOLUME at volumeDir.
const volumeImage, volumeDir = "whoami:db", "/db/data"

// dataMounts are the kinds of mounts that a lab has. It has no file server, and its nodes share one file system. So
// each node's Directory is a subdirectory that the program chooses, and a Share looks like a local directory.
var dataMounts = []records.Mount{
	records.Volume, records.PerReplica, records.Anonymous, records.Image, records.Covered, records.Directory, records.Share, records.Host,
}

// ownedMounts are those that several replicas or services can have.
var ownedMounts = []records.Mount{records.Volume, records.Covered, records.Directory}

func (r *dataRound) writer(m records.Mount) string { return r.name + "-" + string(m) }

func (r *dataRound) shoal(ctx context.Context, args ...string) {
	r.w.shoalOn(ctx, r.w.manager(), args...)
}

// createService creates a service with default settings, except for shorter delays. m is empty for one without data.
func (r *dataRound) createService(ctx context.Context, name string, m records.Mount, flags ...string) {
	r.services = append(r.services, name)
	data, file, root := r.writer(m), volumeDir+"/records", "/"
	mount := fmt.Sprint("target=/db,readonly=", slices.Contains(flags, "DATA=ro"))
	program := []string{"--no-resolve-image", "--pull", "never", "--mount", "type=bind,readonly,target=/witness,source=" + r.dir + "/witness", image}
	switch m {
	case "":
		data, mount = "", ""
	case records.PerReplica:
		data += "{{.Task.Slot}}"
		mount, flags = mount+",source="+data, append(flags, "--replicas", "2")
	case records.Volume:
		mount += ",source=" + data
	case records.Covered:
		mount, program[len(program)-1] = mount+",source="+data, volumeImage
	case records.Image:
		mount, program[len(program)-1] = "", volumeImage
	case records.Directory:
		file = "/db/{{.Node.Hostname}}/records"
		fallthrough
	case records.Share:
		mount += ",type=bind,source=" + filepath.Join(r.dir, string(m))
	case records.Host: // Shoal can't know of its files, so its user chooses the node
		mount, root = "", r.dir
		program = []string{"--constraint", "node.name==" + pick(r.w, r.w.model.active()), "--", r.w.whoami()}
	default:
	}
	if mount != "" {
		flags = append(flags, "--mount", mount)
	}
	for _, v := range []string{"WHOAMI_RECORDS=" + root, "SERVICE=" + name, "SLOT={{.Task.Slot}}", "NODE={{.Node.Hostname}}",
		"MOUNT=" + string(m), "VOLUME=" + data, "FILE=" + file, "STOP=300ms"} {
		flags = append(flags, "--env", v)
	}
	r.shoal(ctx, slices.Concat([]string{"svc", "create", "-d", "--name", name, "--restart-delay", "100ms", "--secret", r.name}, flags, program)...)
}

func (r *dataRound) createJob(ctx context.Context, name string, m records.Mount, flags ...string) {
	r.observer.Ask(name, "")
	r.createService(ctx, name, m, append(flags, "--mode", "replicated-job", "--env", "ONCE=1")...)
}

// newSecret creates or updates the secret that all services have.
func (r *dataRound) newSecret(ctx context.Context, verb string) {
	file := filepath.Join(r.dir, "secret")
	if err := os.WriteFile(file, []byte(r.next("password")), 0o600); err != nil {
		r.w.problem("write a secret: %v", err)
	}
	r.shoal(ctx, "secret", verb, r.name, file)
}

// next returns a new name.
func (r *dataRound) next(prefix string) string {
	r.release++
	return fmt.Sprint(prefix, r.release)
}

// command gives a command, and waits for its effects. Those that wait for all replicas come only without a fault.
func (r *dataRound) command(ctx context.Context) {
	w := r.w
	name, owned := r.writer(pick(w, dataMounts)), pick(w, ownedMounts)
	switch kind := w.rng.IntN(12); {
	case kind < 2:
		r.shoal(ctx, "kill", name+".1")
	case kind < 4:
		r.shoal(ctx, "svc", "update", "-d", "--env-add", r.next("RELEASE=r"), name)
	case kind < 5:
		r.shoal(ctx, "svc", "rollback", "-d", name)
	case kind < 7:
		r.shoal(ctx, "svc", "scale", "-d", fmt.Sprintf("%s=%d", r.writer(owned), w.rng.IntN(4)))
	case kind < 9:
		r.createJob(ctx, r.next(r.name+"-backup"), owned, "--env", "DATA=ro", "--constraint", "node.name!="+r.nodeOf(ctx, r.writer(owned)))
	case len(w.faults) > 0:
	case kind < 10:
		r.newSecret(ctx, "update")
	case kind < 11:
		r.drain(ctx, r.nodeOf(ctx, name))
	default:
		job := r.next(r.name + "-report")
		r.createJob(ctx, job, "", "--env", "START=8s")
		sleep.For(ctx, dataPause)
		r.drain(ctx, r.nodeOf(ctx, job))
	}
	sleep.For(ctx, scaled(dataPause))
}

// nodeOf returns the node of a service's task, as a user would look it up, or else any node.
func (r *dataRound) nodeOf(ctx context.Context, service string) string {
	other := pick(r.w, r.w.model.active())
	out, _ := r.w.lab.Run(ctx, r.w.manager(), r.w.lab.Binary, "svc", "ps", "--filter", "desired-state=running", "--format", "{{.Node}}", service)
	if nodes := strings.Fields(out); len(nodes) > 0 && slices.Contains(r.w.model.active(), nodes[0]) {
		return nodes[0]
	}
	return other
}

// drain drains a node for a moment.
func (r *dataRound) drain(ctx context.Context, node string) {
	r.shoal(ctx, "node", "update", "--availability", "drain", node)
	sleep.For(ctx, scaled(dataPause))
	err := until(ctx, scaled(quietTime), func() error {
		return r.w.did(ctx, r.w.manager(), "", "node", "update", "--availability", "active", node)
	})
	if err != nil && ctx.Err() == nil {
		r.w.problem("no fault lasts: %v", err)
	}
}
