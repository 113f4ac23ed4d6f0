package container

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	remoteserrors "github.com/containerd/containerd/v2/core/remotes/errors"

	"github.com/shoalnet/shoal/spec"
)

// TestExplainPull: what a person is told of an error, and whether it is tried again. A
// digest may hold any number.
func TestExplainPull(t *testing.T) {
	digest := "sha256:" + strings.Repeat("401", 21) + "4"
	for _, c := range []struct {
		err   error
		again bool
		want  string
	}{
		{fmt.Errorf("copy %s: connection reset", digest), true, "image reg:5000/web:1: copy"},
		{fmt.Errorf("fetch: %w", remoteserrors.ErrUnexpectedStatus{StatusCode: 401, Status: "401 Unauthorized"}), false, "run 'shoal login reg:5000'"},
		{fmt.Errorf("fetch: %w", remoteserrors.ErrUnexpectedStatus{StatusCode: 404}), false, "is not in registry reg:5000"},
		{fmt.Errorf("fetch: %w", remoteserrors.ErrUnexpectedStatus{StatusCode: 429}), true, ""},
		{fmt.Errorf("fetch: %w", remoteserrors.ErrUnexpectedStatus{StatusCode: 503}), true, "fails: see its own log"},
		{fmt.Errorf("commit: unexpected commit digest %s", digest), false, "doesn't match the image's digest"},
		{errors.New("write: no space left on device"), false, "the disk of containerd is full"},
		{fmt.Errorf("copy: %w for 1s", errStalled), true, "timed out"},
	} {
		if got := passing(c.err); got != c.again {
			t.Errorf("%v: tried again: %t, want %t", c.err, got, c.again)
		}
		if got := explainPull("reg:5000/web:1@"+digest, c.err).Error(); !strings.Contains(got, c.want) {
			t.Errorf("%v: %q, want %q", c.err, got, c.want)
		}
	}
}

func TestShown(t *testing.T) {
	d := "@sha256:" + strings.Repeat("a", 64)
	for in, want := range map[string]string{"nginx": "nginx:latest", "docker.io/library/nginx:1" + d: "nginx:1", "reg:5000/a/b" + d: "reg:5000/a/b" + d, "No Image": "No Image"} {
		if got := shown(in); got != want {
			t.Errorf("%s: %s, want %s", in, got, want)
		}
	}
}

// TestPullsAreShared: by all who want the same image with the same login, and by no others:
// a registry may refuse the one and serve the other.
func TestPullsAreShared(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	var fs flights
	refused := errors.New("refused without a valid login")
	begun, end := make(chan struct{}), make(chan struct{})
	silent := func(string) {}
	first := make(chan error, 1)
	go func() {
		first <- fs.join(ctx, pullOf("registry/web:1", ""), silent, func(func(spec.Cause)) error {
			close(begun)
			<-end
			return refused
		})
	}()
	<-begun
	ran := false
	if err := fs.join(ctx, pullOf("registry/web:1", "a login"), silent, func(func(spec.Cause)) error { ran = true; return nil }); err != nil || !ran {
		t.Errorf("with a login, beside one without: %v, asked for itself: %t", err, ran)
	}
	second := make(chan error, 1)
	go func() {
		second <- fs.join(ctx, pullOf("registry/web:1", ""), func(string) {}, func(func(spec.Cause)) error {
			return refused // when the first has ended by then
		})
	}()
	close(end)
	for _, ch := range []chan error{first, second} {
		if err := <-ch; !errors.Is(err, refused) {
			t.Errorf("without: %v", err)
		}
	}
}

// TestImageDefaults: what an image says holds where the user said nothing.
func TestImageDefaults(t *testing.T) {
	const config = `{"config":{"Entrypoint":["/init"],"Shell":["/bin/bash","-eo","pipefail","-c"],"StopSignal":"SIGRTMIN+3","Healthcheck":{"Test":["CMD-SHELL","a | b"],"Retries":5}}}`
	for _, c := range []struct {
		what, config string
		user, want   spec.TaskSpec
	}{
		{"its check, in its shell", config, spec.TaskSpec{},
			spec.TaskSpec{StopSignal: "SIGRTMIN+3", Health: &spec.HealthCheck{Command: "a | b", Exec: []string{"/bin/bash", "-eo", "pipefail", "-c", "a | b"}, Retries: 5}}},
		{"the user's check, in its shell", config, spec.TaskSpec{StopSignal: "INT", Health: &spec.HealthCheck{Command: "c"}},
			spec.TaskSpec{StopSignal: "INT", Health: &spec.HealthCheck{Command: "c", Exec: []string{"/bin/bash", "-eo", "pipefail", "-c", "c"}, Retries: 5}}},
		{"a check that is a program", strings.Replace(config, "CMD-SHELL", "CMD", 1), spec.TaskSpec{},
			spec.TaskSpec{StopSignal: "SIGRTMIN+3", Health: &spec.HealthCheck{Exec: []string{"a | b"}, Retries: 5}}},
		{"no shell of its own", `{"config":{"Entrypoint":["/init"],"Healthcheck":{"Test":["CMD-SHELL","a"]}}}`, spec.TaskSpec{},
			spec.TaskSpec{Health: &spec.HealthCheck{Command: "a"}}},
		{"its check at another pace", config, spec.TaskSpec{StopSignal: "INT", Health: &spec.HealthCheck{Interval: time.Minute}},
			spec.TaskSpec{StopSignal: "INT", Health: &spec.HealthCheck{Command: "a | b", Exec: []string{"/bin/bash", "-eo", "pipefail", "-c", "a | b"}, Interval: time.Minute, Retries: 5}}},
		{"a pace for no check", `{"config":{"Entrypoint":["/init"]}}`, spec.TaskSpec{Health: &spec.HealthCheck{Interval: time.Minute}}, spec.TaskSpec{}},
		{"no check", config, spec.TaskSpec{Health: &spec.HealthCheck{Disabled: true}}, spec.TaskSpec{StopSignal: "SIGRTMIN+3"}},
	} {
		var conf imageConf
		if err := json.Unmarshal([]byte(c.config), &conf); err != nil {
			t.Fatal(err)
		}
		if err := conf.apply(&c.user); err != nil {
			t.Fatal(err)
		}
		if c.user.StopSignal != c.want.StopSignal || !reflect.DeepEqual(c.user.Health, c.want.Health) {
			t.Errorf("%s: %s, %+v; want %s, %+v", c.what, c.user.StopSignal, c.user.Health, c.want.StopSignal, c.want.Health)
		}
	}
	conf := imageConf{}
	conf.Config.Entrypoint, conf.Config.StopSignal = []string{"x"}, "SIGWHAT"
	if err := conf.apply(&spec.TaskSpec{}); err == nil || !strings.Contains(err.Error(), "--stop-signal") {
		t.Errorf("an unknown STOPSIGNAL: %v", err)
	}
	if err := conf.apply(&spec.TaskSpec{StopSignal: "TERM"}); err != nil {
		t.Errorf("an unknown STOPSIGNAL that counts for nothing: %v", err)
	}
}

// TestMergeEnv: a variable's last value counts, and one without a value is not set.
func TestMergeEnv(t *testing.T) {
	got := mergeEnv([]string{"PATH=/bin", "A=1", "B=2"}, []string{"A=3", "B", "C", "D=4", "D", "E=", "F=a=b"})
	if want := []string{"PATH=/bin", "A=3", "E=", "F=a=b"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}
