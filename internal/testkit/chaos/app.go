package chaos

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/chaos/observer"
)

// This file has the services whose versions the observer tells apart, and their command lines.

const mostReplicas = 6

// app is a service with versions. One goroutine gives its commands.
type app struct {
	name  string
	stack string // "": it runs no containers, which stacks need
	rng   *rand.Rand
	made  int // number of versions so far

	exists bool // or may
	// claim is what the last commands have left, if known is set. A failure can leave it open.
	claim observer.Claim
	known bool
	// sound is the version that runs, if it is known and doesn't crash. It stays while there are no replicas.
	sound *version
	// unmade are the versions whose deploy failed, and said that it had changed nothing.
	unmade []string
}

// version is a program with its update policy.
type version struct {
	name           string
	crashes        bool
	after          time.Duration // when it crashes
	monitor, delay time.Duration
	parallelism    int
	order, action  string
}

func oneOf[T any](rng *rand.Rand, of ...T) T { return of[rng.IntN(len(of))] }

// quickVersion returns a sound version that replaces all replicas at once.
func (a *app) quickVersion() *version {
	a.made++
	return &version{name: fmt.Sprintf("%s-v%d", a.name, a.made), monitor: time.Second, order: "start-first", action: "pause"}
}

// randomVersion returns a sound version with any policy.
func (a *app) randomVersion() *version {
	v := a.quickVersion()
	v.monitor = oneOf(a.rng, time.Second, 2*time.Second, 4*time.Second)
	v.delay = oneOf(a.rng, 0, 0, 6*time.Second)
	v.parallelism = oneOf(a.rng, 1, 2, 2, 0)
	v.order = oneOf(a.rng, "start-first", "start-first", "stop-first")
	v.action = oneOf(a.rng, "rollback", "rollback", "pause")
	return v
}

// spoil makes a version crash: within the monitor period, within the delay that follows, or later.
func (a *app) spoil(v *version) {
	from, span := time.Duration(0), v.monitor
	switch a.rng.IntN(5) {
	case 0, 1:
		v.delay = 8 * time.Second
		from, span = v.monitor, v.delay-v.monitor
	case 2:
		from, span = v.monitor+v.delay, 10*time.Second
	}
	v.crashes, v.after = true, from+time.Duration(a.rng.Int64N(int64(span))).Truncate(250*time.Millisecond)
}

// timers returns how long the policy's timers can make an update and its rollback take.
func (v *version) timers() time.Duration { return 2 * mostReplicas * (v.monitor + v.delay) }

// crashVar returns the value of the variable that makes whoami crash. It is empty for a sound version.
func (v *version) crashVar() string {
	if !v.crashes {
		return ""
	}
	return v.after.String()
}

// flags returns the flags of a version. env is the flag that sets a variable.
func (v *version) flags(env string) []string {
	return []string{env, observer.VersionVar + "=" + v.name, env, observer.CrashVar + "=" + v.crashVar(),
		"--update-monitor", v.monitor.String(), "--update-delay", v.delay.String(), "--update-parallelism", strconv.Itoa(v.parallelism),
		"--update-order", v.order, "--update-failure-action", v.action}
}

// createLine returns the command line that creates a service of whoami on the clients' network.
func (r *deploys) createLine(name string, flags ...string) []string {
	return slices.Concat([]string{"svc", "create", "--name", name, "--network", "default", "--stop-grace-period", "2s",
		"--env", observer.JournalVar + "=" + string(r.journal)}, flags, []string{"--", r.w.whoami()})
}

// deploy returns a command that gives an app a version and some replicas, by its stack if byStack is set and it has one.
func (r *deploys) deploy(a *app, v *version, replicas int, byStack bool) *order {
	o := &order{kind: deploying, version: v, replicas: replicas}
	count := []string{"--replicas", strconv.Itoa(replicas)}
	switch {
	case a.stack != "" && (byStack || !a.exists):
		file := filepath.Join(r.dir, v.name+".json")
		if err := os.WriteFile(file, r.stackFile(v, replicas), 0o600); err != nil {
			r.problem("write a stack file: %v", err)
		}
		o.args = []string{"stack", "deploy", "--resolve-image", "never", "-c", file, a.stack}
		r.w.say("  %s: %d replicas, %v", filepath.Base(file), replicas, v.flags("-e")[3:])
	case !a.exists:
		o.args = r.createLine(a.name, slices.Concat(v.flags("--env"), count,
			[]string{"--rollback-monitor", "1s", "--rollback-parallelism", "2"})...)
	case a.sound != nil && replicas == a.claim.Max:
		o.args = slices.Concat([]string{"svc", "update", a.name}, v.flags("--env-add"))
	default:
		o.args = slices.Concat([]string{"svc", "update", a.name}, v.flags("--env-add"), count)
	}
	return o
}

// stackFile returns a stack with one service, web. JSON is YAML.
func (r *deploys) stackFile(v *version, replicas int) []byte {
	type keys = map[string]any
	text, _ := json.Marshal(keys{ // it has only strings and numbers
		"networks": keys{"clients": keys{"external": true, "name": "default"}},
		"services": keys{"web": keys{
			"image": image, "networks": []string{"clients"}, "volumes": []string{r.dir + ":" + r.dir}, "stop_grace_period": "2s",
			"environment": keys{observer.JournalVar: r.journal, observer.VersionVar: v.name, observer.CrashVar: v.crashVar()},
			"deploy": keys{"replicas": replicas, "rollback_config": keys{"monitor": "1s", "parallelism": 2},
				"update_config": keys{"monitor": v.monitor.String(), "delay": v.delay.String(), "parallelism": v.parallelism,
					"order": v.order, "failure_action": v.action}},
		}},
	})
	return text
}

// runs returns the claim that some replicas of a version run.
func (v *version) runs(least, most int) observer.Claim {
	if most == 0 {
		return observer.Claim{}
	}
	return observer.Claim{Versions: []string{v.name}, Min: least, Max: most, Unsteady: v.crashes}
}
