package rollout

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/spec"
)

// A life returns the state and the attempt of a service's only replica, some time after the service's change.
type life func(age time.Duration) (spec.TaskState, int32)

// after is a life that is in one state for a while, and then in another.
func after(d time.Duration, first, then spec.TaskState) life {
	return func(age time.Duration) (spec.TaskState, int32) {
		if age < d {
			return first, 0
		}
		return then, 0
	}
}

func always(state spec.TaskState) life { return after(0, state, state) }

// crashes is a life that runs for a while, fails, and is restarted after 5 s.
func crashes(runs time.Duration) life {
	return func(age time.Duration) (spec.TaskState, int32) {
		period := runs + 5*time.Second
		if age%period < runs {
			return spec.TaskRunning, int32(age / period)
		}
		return spec.TaskFailed, int32(age / period)
	}
}

// world plays the managers, in virtual time.
type world struct {
	began    time.Time
	units    []Unit
	services map[string]*shoalv1.Service
	lives    map[string]life
	changed  map[string]time.Duration
	warnings []string
	// report, if set, can change each report, or fail in its place.
	report func(age time.Duration, now *shoalv1.WatchResponse) error
}

func newWorld() *world {
	return &world{began: time.Now(), services: map[string]*shoalv1.Service{}, lives: map[string]life{}, changed: map[string]time.Duration{}}
}

func (w *world) add(name, restart string, l life, needs ...Need) *shoalv1.Service {
	s := &shoalv1.Service{Id: name, Spec: &shoalv1.ServiceSpec{Name: name, Replicas: 1, RestartCondition: restart}}
	w.lives[name] = l
	w.units = append(w.units, Unit{Name: name, Needs: needs, Change: func(context.Context) (*shoalv1.Service, error) {
		w.services[name], w.changed[name] = s, time.Since(w.began)
		return s, nil
	}})
	return s
}

// unchanged makes the unit that was added last one that exists already.
func (w *world) unchanged(s *shoalv1.Service) {
	u := &w.units[len(w.units)-1]
	u.Change, u.Service, w.services[u.Name] = nil, s, s
}

func (w *world) Next(context.Context) (*shoalv1.WatchResponse, error) {
	time.Sleep(time.Second)
	out := &shoalv1.WatchResponse{}
	for name, s := range w.services {
		state, attempt := w.lives[name](time.Since(w.began) - w.changed[name])
		out.Services = append(out.Services, s)
		out.Tasks = append(out.Tasks, &shoalv1.Task{Id: fmt.Sprint(name, attempt), Name: name + ".1", Service: name, Slot: 1, Attempt: attempt,
			Desired: spec.DesiredRunning, Status: &shoalv1.TaskStatus{State: state.String(), AtMs: time.Now().UnixMilli()}})
	}
	if w.report != nil {
		return out, w.report(time.Since(w.began), out)
	}
	return out, nil
}

// expect runs the rollout, and compares the second at which each service was changed.
func (w *world) expect(t *testing.T, o Options, changed map[string]int, failure ...string) {
	t.Helper()
	o.Progress, o.Warn = func(string, client.Convergence) {}, func(text string) { w.warnings = append(w.warnings, text) }
	_, err := Run(t.Context(), w, w.units, o)
	if !maps.EqualFunc(w.changed, changed, func(d time.Duration, s int) bool { return d == time.Duration(s)*time.Second }) {
		t.Errorf("services were changed at %v, want %v", w.changed, changed)
	}
	if (err != nil) != (len(failure) > 0) {
		t.Fatalf("error %v, want %q", err, failure)
	}
	for _, text := range failure {
		if !strings.Contains(err.Error(), text) {
			t.Errorf("error %v, want %q", err, text)
		}
	}
}

func TestRun(t *testing.T) {
	const s = time.Second
	running, starting, pending := spec.TaskRunning, spec.TaskStarting, spec.TaskPending
	shop := func(w *world, migration life) {
		w.add("web", "", always(running), Need{Service: "migrate", Condition: Completed})
		w.add("migrate", spec.RestartNone, migration, Need{Service: "db", Condition: Healthy})
		w.add("db", "", after(20*s, starting, running))
		w.add("proxy", "", always(running), Need{Service: "db", Condition: Started})
		w.add("cache", "", always(running))
	}
	for name, test := range map[string]func(*testing.T, *world){
		"conditions": func(t *testing.T, w *world) {
			shop(w, after(40*s, running, spec.TaskComplete))
			w.expect(t, Options{}, map[string]int{"db": 0, "cache": 0, "proxy": 1, "migrate": 20, "web": 60})
		},
		"detached": func(t *testing.T, w *world) {
			shop(w, after(40*s, running, spec.TaskComplete))
			w.expect(t, Options{Detach: true}, map[string]int{"db": 0, "cache": 0, "proxy": 0, "migrate": 20, "web": 60})
			if took := time.Since(w.began); took != 60*s {
				t.Errorf("it took %s", took)
			}
		},
		"a failed migration holds back all that need it": func(t *testing.T, w *world) {
			shop(w, after(9*s, running, spec.TaskFailed))
			w.unchanged(w.add("api", "", always(running), Need{Service: "migrate", Condition: Completed}))
			w.add("front", "", always(running), Need{Service: "api", Condition: Started})
			w.expect(t, Options{}, map[string]int{"db": 0, "cache": 0, "proxy": 1, "migrate": 20},
				"service migrate exists, but its replicas are no longer restarted", "not deployed because of depends_on migrate: web, front")
		},
		"a migration that is retried for ever": func(t *testing.T, w *world) {
			w.add("migrate", spec.RestartOnFailure, crashes(2*s))
			w.add("web", "", always(running), Need{Service: "migrate", Condition: Completed})
			w.expect(t, Options{Detach: true}, map[string]int{"migrate": 0}, "service migrate keeps failing")
		},
		"a migration that never ends": func(t *testing.T, w *world) {
			w.add("migrate", spec.RestartNone, always(running))
			w.add("web", "", always(running), Need{Service: "migrate", Condition: Completed})
			w.expect(t, Options{}, map[string]int{"migrate": 0}, "has not completed within 10m0s")
		},
		"a slow pull before the old replica stops": func(t *testing.T, w *world) {
			w.add("db", "", after(300*s, spec.TaskPending, running))
			w.report = func(_ time.Duration, now *shoalv1.WatchResponse) error {
				if st := now.Tasks[0].Status; st.State == spec.TaskPending.String() {
					st.Cause = api.Cause(cause.Progressf("waits until node1 has its image"))
				}
				return nil
			}
			w.expect(t, Options{}, map[string]int{"db": 0})
		},
		"a longer timeout": func(t *testing.T, w *world) {
			w.add("migrate", spec.RestartNone, after(time.Hour, running, spec.TaskComplete))
			w.add("web", "", always(running), Need{Service: "migrate", Condition: Completed})
			w.expect(t, Options{Timeout: 2 * time.Hour}, map[string]int{"migrate": 0, "web": 3600})
		},
		"an optional dependency": func(t *testing.T, w *world) {
			w.add("db", "", always(starting))
			w.add("web", "", always(running), Need{Service: "db", Condition: Healthy, Optional: true})
			w.expect(t, Options{Timeout: 30 * s}, map[string]int{"db": 0, "web": 31}, "service db is not ready after 30s")
		},
		"a dependency of a swarm's file finds no node": func(t *testing.T, w *world) {
			w.add("db", "", always(pending))
			w.add("web", "", always(running), Need{Service: "db", Condition: Started})
			w.expect(t, Options{}, map[string]int{"db": 0, "web": 12}, "service db has made no progress for 2m0s")
			if len(w.warnings) != 1 || w.warnings[0] != "service web is deployed without db, which has not started" {
				t.Errorf("warnings: %q", w.warnings)
			}
		},
		"a crash loop is no success": func(t *testing.T, w *world) {
			w.add("web", "", crashes(4*s))
			w.expect(t, Options{}, map[string]int{"web": 0}, "service web has made no progress")
		},
		"an unchanged service lacks a replica": func(t *testing.T, w *world) {
			w.unchanged(w.add("web", "", always(pending)))
			w.expect(t, Options{}, nil, "web: 0/1 running")
		},
		"a chain of unchanged services costs one report": func(t *testing.T, w *world) {
			var needs []Need
			for i := range 50 {
				w.unchanged(w.add(fmt.Sprint(i), spec.RestartNone, always(spec.TaskComplete), needs...))
				needs = []Need{{Service: fmt.Sprint(i), Condition: Completed}}
			}
			w.add("web", "", always(running), needs...)
			w.expect(t, Options{}, map[string]int{"web": 1})
		},
		"another deploy overtakes this one": func(t *testing.T, w *world) {
			w.unchanged(w.add("web", "", always(running)))
			w.services["web"] = &shoalv1.Service{Id: "web", Version: 2, Spec: &shoalv1.ServiceSpec{Name: "web", Replicas: 1, Task: &shoalv1.TaskSpec{Env: []string{"A=1"}}}}
			w.expect(t, Options{}, nil, "service web was changed by another command")
		},
		"an earlier rollback has led to the file's spec": func(t *testing.T, w *world) {
			web := w.add("web", "", always(running))
			web.UpdateStatus = &shoalv1.UpdateStatus{State: spec.RollbackCompleted}
			w.unchanged(web)
			w.expect(t, Options{}, nil)
		},
	} {
		t.Run(name, func(t *testing.T) { bubbletest.Run(t, func(t *testing.T) { test(t, newWorld()) }) })
	}
}

// A service that was done counts only while it keeps its version.
func TestRunLooksAtDoneServices(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		w := newWorld()
		w.add("db", "", always(spec.TaskRunning))
		w.add("web", "", after(time.Minute, spec.TaskStarting, spec.TaskRunning))
		w.report = func(age time.Duration, _ *shoalv1.WatchResponse) error {
			if age > 30*time.Second {
				w.services["db"] = &shoalv1.Service{Id: "db", Version: 2,
					Spec: &shoalv1.ServiceSpec{Name: "db", Replicas: 1, Task: &shoalv1.TaskSpec{Env: []string{"V=other"}}}}
			}
			return nil
		}
		w.expect(t, Options{}, map[string]int{"db": 0, "web": 0}, "service db was changed by another command")
	})
}

func TestRunWithOddReports(t *testing.T) {
	const s = time.Second
	away := connect.NewError(connect.CodeUnavailable, errors.New("no leader"))
	// until changes the reports for a while.
	until := func(d time.Duration, change func(*shoalv1.WatchResponse) error) func(time.Duration, *shoalv1.WatchResponse) error {
		return func(age time.Duration, now *shoalv1.WatchResponse) error {
			if age >= d {
				return nil
			}
			return change(now)
		}
	}
	health := func(h string) func(*shoalv1.WatchResponse) error {
		return func(now *shoalv1.WatchResponse) error { now.Tasks[0].Status.Health = h; return nil }
	}
	for name, c := range map[string]struct {
		report  func(time.Duration, *shoalv1.WatchResponse) error
		web     int // the second of its change; 0: never
		failure []string
	}{
		"running but unhealthy":   {report: until(30*s, health(spec.HealthUnhealthy)), web: 30},
		"running but not checked": {report: until(30*s, health(spec.HealthStarting)), web: 30},
		"older than the change": {report: until(30*s, func(now *shoalv1.WatchResponse) error {
			now.Services[0] = &shoalv1.Service{Id: "db", Version: 1, Spec: now.Services[0].Spec}
			return nil
		}), web: 30},
		"never listed": {report: until(time.Hour, func(now *shoalv1.WatchResponse) error { now.Services = nil; return nil }),
			failure: []string{"service db was removed in the meantime"}},
		"the managers stay away": {report: until(time.Hour, func(*shoalv1.WatchResponse) error { return away }),
			failure: []string{"the progress of the services is unknown: no leader", "not deployed: web: deploy again"}},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				w := newWorld()
				w.add("db", "", always(spec.TaskRunning)).Version = 2
				w.add("web", "", always(spec.TaskRunning), Need{Service: "db", Condition: Healthy})
				w.report = c.report
				changed := map[string]int{"db": 0}
				if c.web > 0 {
					changed["web"] = c.web
				}
				w.expect(t, Options{}, changed, c.failure...)
				if took := time.Since(w.began); took > stallTimeout+5*s {
					t.Errorf("it took %s", took)
				}
			})
		})
	}
}
