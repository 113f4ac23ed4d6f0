package play

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/integration/internal/days/plan"
	"github.com/shoalnet/shoal/internal/api/client"
)

// This file checks that the managers have stored what the command said, and nothing else (promise 3).

// names reports whether the command is about a service, or about its stack.
func (t *turn) names(service string) bool {
	return !t.Fault() && t.action != "user update" && (t.Flag("name") == service || slices.ContainsFunc(t.args, func(arg string) bool {
		return arg == service || arg == plan.Owner(service) || strings.HasPrefix(arg, service+"=")
	}))
}

// changed returns the services that the step has created, removed or given another specification.
func (t *turn) changed() []string {
	all := maps.Clone(t.before.services)
	maps.Copy(all, t.now.services)
	return where(slices.Sorted(maps.Keys(all)), func(name string) bool {
		was, is := t.before.services[name], t.now.services[name]
		same := proto.Equal(was.GetSpec(), is.GetSpec()) && proto.Equal(was.canary().GetSpec(), is.canary().GetSpec())
		return !same && !(was.updating() && is.rolledBack())
	})
}

func (t *turn) checkOutcome() {
	if t.ended != nil {
		t.checkSpellOutcome()
		t.checkRolledBack()
		return
	}
	failed := t.result.Code != 0
	// Docker's command deploys one service after the other, and names each. Its other errors stand for no change.
	admitted := t.result.Change() == "pending" || t.result.Change() == "unknown" || t.Docker() && t.action == "stack deploy"
	silent := failed && !admitted
	for _, name := range t.changed() {
		if !t.names(name) {
			t.report("3/side-effect", name, nil, "it has changed, though the step is not about it")
		} else if silent {
			t.report("3/changed-despite-error", name, nil, "%s", lastLine(t.result.Stderr))
		}
	}
	if silent && t.action == "node update" {
		if node := t.args[0]; t.before.nodes[node].GetAvailability() != t.now.nodes[node].GetAvailability() {
			t.report("3/changed-despite-error", node, nil, "%s", lastLine(t.result.Stderr))
		}
	}
	if was, is := t.before.settings(), t.now.settings(); silent && !strings.HasPrefix(t.action, "stack ") && was != is {
		t.report("3/changed-despite-error", "cluster", nil, "from %s to %s: %s", was, is, lastLine(t.result.Stderr))
	}
	if t.result.TimedOut {
		t.report("3/command-hangs", t.action, nil, "%s", lastLine(t.result.Stderr))
	}
	// The status of a single task is its program's, which finds no file in an empty volume.
	if !failed && !t.Fault() || t.action == "run" && strings.Contains(t.result.Stderr, "no such file") {
		t.checkDone()
	}
}

// want reports a violation unless got is what a successful command has asked for.
func (t *turn) want(subject, what string, got, want any) {
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.report("3/not-done", subject, facts{what: true}, "exit status 0, but %s is %v, want %v", what, got, want)
	}
}

func (t *turn) checkDone() {
	t.checkPlan()
	switch t.action {
	case "stack deploy":
		t.checkDeployed(t.args[0], t.args[1])
	case "stack rollback":
		t.checkStackRolledBack()
	case "stack rm", "svc rm":
		for name, v := range t.now.services {
			t.want(name, "left", t.names(name) && (t.action == "svc rm" || inStack(v, t.args[0])), false)
		}
	case "svc stop", "svc start":
		is := t.now.services[t.args[0]]
		t.want(t.args[0], "stopped", is.GetStopped(), t.action == "svc stop")
		t.want(t.args[0], "short", is.short(), false)
	case "svc create":
		t.checkCreated(t.Flag("name"))
	case "svc scale", "svc update", "svc rollback", "svc promote":
		name, replicas, _ := strings.Cut(t.args[0], "=")
		t.checkUpdated(name, replicas)
	case "node update":
		node := t.args[0]
		t.want(node, "availability", t.now.nodes[node].GetAvailability(), t.Flag("availability"))
		for _, p := range t.now.programs {
			if t.Flag("availability") == "drain" && !t.Detached() {
				t.want(p.service, "left", p.node == node, false)
			}
		}
	case "node demote":
		t.want(t.args[0], "role", t.now.nodes[t.args[0]].GetRole(), "worker")
	case "node promote":
		t.want(t.args[0], "role", t.now.nodes[t.args[0]].GetRole(), "manager")
	case "node rm":
		t.want(t.args[0], "left", t.now.nodes[t.args[0]] != nil, false)
	case "volume rm":
		_, left := t.now.copies[volumeCopy{t.args[0], t.Flag("node")}]
		t.want(t.args[0], "left", left && len(t.now.starts) == 0, false)
	case "volume move":
		if volume := t.args[0]; !t.forsaken[volume] && !t.unplugged[volume] {
			t.want(volume, "copied", t.before.data[volume].within(t.now.copies[volumeCopy{volume, t.args[1]}]), true)
		}
	case "run":
		volume, _, _ := strings.Cut(t.Flag("volume"), ":")
		if written := t.before.anyService(func(v service) bool { return v.owns(volume) }); written &&
			!t.forsaken[volume] && !t.unplugged[volume] && !t.split[volume] {
			t.want(volume, "read", t.before.data[volume].within(strings.Fields(t.result.Stdout)), true)
		}
	case "volume export":
		if volume := t.args[0]; !t.forsaken[volume] && !t.unplugged[volume] {
			records := recordsIn([]byte(t.result.Stdout))
			if file := t.Flag("output"); file != "" {
				records = t.recordsOf(file)
			}
			what := "exported"
			if t.Flag("node") == "" {
				what = "exported-without-node"
			}
			t.want(volume, what, t.before.data[volume].within(records), true)
		}
	case "volume import":
		t.checkImported()
	default:
		t.checkReachDone()
	}
}

func (t *turn) checkCreated(name string) {
	is := t.now.services[name]
	if backend := t.Flag("backend"); backend != "" {
		t.want(name, "backends", is.GetSpec().GetBackends(), []string{backend})
		return
	}
	t.want(name, "replicas", is.GetSpec().GetReplicas(), cmp.Or(t.Flag("replicas"), "1"))
	t.want(name, "short", !t.Detached() && is.short(), false)
}

func (t *turn) checkUpdated(name, replicas string) {
	was, is := t.before.services[name], t.now.services[name]
	if t.action != "svc rollback" && t.Detached() && is.rolledBack() && t.action != "svc scale" {
		return // the update has failed since
	}
	if !t.Detached() {
		t.want(name, "paused", is.paused(), false)
		t.want(name, "short", is.short() && t.Flag("canary") == "" && was.canary() == nil, false)
	}
	got, want := versionOf(is.GetSpec()), versionOf(was.GetSpec())
	switch {
	case t.action == "svc scale":
		t.want(name, "replicas", got.replicas, replicas)
		want.replicas = got.replicas
	case t.action == "svc update":
		t.checkFlags(name, was, is)
		return
	case was.canary() == nil && t.action == "svc rollback":
		want = versionOf(was.GetPreviousSpec())
	case t.action == "svc promote":
		want = versionOf(client.NewestSpec(was.Service))
		fallthrough
	default:
		t.want(name, "canary", is.canary() != nil, false)
	}
	t.want(name, "version", got, want)
}

// checkFlags checks the flags of 'svc update'.
func (t *turn) checkFlags(name string, was, is service) {
	old, spec := versionOf(was.GetSpec()), is.GetSpec()
	if share := t.Flag("canary"); share != "" {
		t.want(name, "canary", fmt.Sprint(is.canary().GetTarget(), "%"), share)
		t.want(name, "version", versionOf(spec), old)
		spec = is.canary().GetSpec()
	} else if versionOf(spec) != old && !was.paused() && !was.updating() {
		t.want(name, "previous", versionOf(is.GetPreviousSpec()), old)
	}
	t.want(name, "replicas", spec.GetReplicas(), cmp.Or(t.Flag("replicas"), fmt.Sprint(old.replicas)))
	t.checkReachFlags(name, is)
	if release := t.Flag("env-add=RELEASE"); release != "" {
		t.want(name, "release", versionOf(spec).release, release)
	}
	if image := t.Flag("image"); image != "" {
		t.checkPinned(name, spec, image)
	}
	for _, p := range was.programs {
		if t.Has("--force") && !is.paused() && !is.updating() {
			t.want(name, "kept", slices.ContainsFunc(is.programs, func(o program) bool { return o.task == p.task }), false)
		}
	}
	if on := t.Flag("single-writer"); on != "" {
		t.want(name, "single-writer", spec.GetTask().GetSingleWriter(), on)
	}
	if on := t.Flag("stable-addresses"); on != "" {
		t.want(name, "stable-addresses", is.GetStable(), on)
	}
	spec = proto.CloneOf(spec)
	spec.Docker = "" // what Docker's client once posted
	text, _ := json.Marshal(spec)
	for _, s := range plan.Settings {
		if t.Has(s.Flag) || t.Has(s.Undo) {
			t.want(name, s.JSON, strings.Contains(string(text), s.JSON), t.Has(s.Flag))
		}
	}
}

// checkPinned checks that a service has the digest of the build that was last given an image's name. The first use of
// a digest is checked by its programs.
func (t *turn) checkPinned(name string, spec *shoalv1.ServiceSpec, image string) {
	if digest, build := versionOf(spec).image, t.tags[image]; build != "" && digest != image {
		if t.builds[digest] == "" {
			t.builds[digest] = build
		}
		t.want(name, "build", t.builds[digest], build)
	}
}

// stackFile has the parts of a stack file that the checks read.
type stackFile struct {
	Services map[string]struct {
		Image       string
		Environment map[string]string
		Deploy      struct{ Replicas int }
		Routes      []string `yaml:"x-routes"`
	}
	Networks map[string]any // the file names its network only to encrypt it
}

func (t *turn) checkDeployed(file, stack string) {
	var want stackFile
	text, err := os.ReadFile(filepath.Join(t.world.Dir, file))
	if err == nil {
		err = yaml.Unmarshal(text, &want)
	}
	t.want(file, "error", err, nil)
	for short, s := range want.Services {
		name := stack + "_" + short
		is := t.now.services[name]
		t.want(name, "replicas", is.replicas(), s.Deploy.Replicas)
		t.want(name, "release", versionOf(is.GetSpec()).release, s.Environment["RELEASE"])
		t.want(name, "short", !t.Detached() && is.short(), false)
		t.checkPinned(name, is.GetSpec(), s.Image)
		for _, route := range s.Routes {
			t.want(name, "route", t.Docker() || is.hasRoute(route), true)
		}
	}
	if network := stack + "_default"; len(want.Networks) > 0 && !t.Docker() {
		t.want(network, "encrypted", t.now.networks[network].GetEncrypted(), true)
	}
	for name, v := range t.now.services {
		if _, listed := want.Services[strings.TrimPrefix(name, stack+"_")]; t.Has("--prune") && inStack(v, stack) {
			t.want(name, "left", !listed, false)
		}
	}
}

func inStack(v service, stack string) bool {
	return v.Spec.Labels["com.docker.stack.namespace"] == stack
}
