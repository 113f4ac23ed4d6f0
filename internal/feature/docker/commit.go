package docker

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	image "github.com/moby/docker-image-spec/specs-go/v1"
	"github.com/moby/moby/api/types/container"

	"github.com/shoalnet/shoal/spec"
)

// ToCommit is the configuration of an image that is made of a container: what its image
// says, what the container was started with, what the client gives, and the instructions of
// 'docker commit --change', each going before the last.
func ToCommit(base image.DockerOCIImageConfig, t spec.TaskSpec, given *container.Config, changes []string) (image.DockerOCIImageConfig, error) {
	c := base
	c.Labels, c.ExposedPorts, c.Volumes = maps.Clone(c.Labels), maps.Clone(c.ExposedPorts), maps.Clone(c.Volumes)
	own := container.Config{User: t.User, Env: t.Env, Entrypoint: t.Entrypoint, Cmd: t.Command, WorkingDir: t.Dir, Labels: t.Labels, StopSignal: t.StopSignal}
	if t.TTY { // given to every container with a terminal
		own.Env = slices.DeleteFunc(slices.Clone(own.Env), func(e string) bool { return e == "TERM=xterm" })
	}
	setConfig(&c, own, t.Expose)
	if given != nil {
		var ports []string
		for p := range given.ExposedPorts {
			ports = append(ports, p.String())
		}
		setConfig(&c, *given, ports)
		for v := range given.Volumes {
			put(&c.Volumes, v, struct{}{})
		}
	}
	for _, line := range changes {
		for l := range strings.Lines(line) { // docker-py joins them by line ends
			if l = strings.TrimSpace(l); l == "" || strings.HasPrefix(l, "#") {
				continue
			}
			if err := change(&c, l); err != nil {
				return c, fmt.Errorf("change %q: %w", l, err)
			}
		}
	}
	return c, nil
}

func put[V any](m *map[string]V, k string, v V) {
	if *m == nil {
		*m = map[string]V{}
	}
	(*m)[k] = v
}

// setConfig puts what a container says into an image's configuration.
func setConfig(c *image.DockerOCIImageConfig, from container.Config, ports []string) {
	for _, s := range []struct {
		to   *string
		from string
	}{{&c.User, from.User}, {&c.WorkingDir, from.WorkingDir}, {&c.StopSignal, from.StopSignal}} {
		if s.from != "" {
			*s.to = s.from
		}
	}
	for _, e := range from.Env {
		setEnv(c, e)
	}
	if len(from.Entrypoint) > 0 {
		c.Entrypoint, c.Cmd = from.Entrypoint, nil
	}
	if len(from.Cmd) > 0 {
		c.Cmd = from.Cmd
	}
	for k, v := range from.Labels {
		put(&c.Labels, k, v)
	}
	for _, p := range ports {
		put(&c.ExposedPorts, p, struct{}{})
	}
	if h := from.Healthcheck; h != nil {
		c.Healthcheck = &image.HealthcheckConfig{Test: h.Test, Interval: h.Interval, Timeout: h.Timeout, StartPeriod: h.StartPeriod, StartInterval: h.StartInterval, Retries: h.Retries}
	}
}

func setEnv(c *image.DockerOCIImageConfig, kv string) {
	k, _, set := strings.Cut(kv, "=")
	i := slices.IndexFunc(c.Env, func(o string) bool { return strings.HasPrefix(o, k+"=") })
	switch {
	case !set && i >= 0:
		c.Env = slices.Delete(slices.Clone(c.Env), i, i+1)
	case !set:
	case i >= 0:
		c.Env = slices.Clone(c.Env)
		c.Env[i] = kv
	default:
		c.Env = append(slices.Clone(c.Env), kv)
	}
}

// change carries out an instruction of a Dockerfile that changes only the configuration.
func change(c *image.DockerOCIImageConfig, line string) error {
	word, rest, _ := strings.Cut(line, " ")
	rest = strings.TrimSpace(rest)
	if rest == "" {
		return errors.New("it has no argument")
	}
	args, err := words(rest, c.Env)
	if err != nil {
		return err
	}
	switch strings.ToUpper(word) {
	case "CMD":
		c.Cmd = command(c, rest)
	case "ENTRYPOINT":
		c.Entrypoint = command(c, rest)
	case "USER":
		c.User = args[0]
	case "WORKDIR":
		if c.WorkingDir = args[0]; !strings.HasPrefix(args[0], "/") {
			return errors.New("want a path that begins with /")
		}
	case "STOPSIGNAL":
		_, err = spec.ParseSignal(args[0])
		c.StopSignal = args[0]
	case "ONBUILD":
		c.OnBuild = append(slices.Clone(c.OnBuild), rest)
	case "VOLUME":
		for _, v := range list(rest, args) {
			put(&c.Volumes, v, struct{}{})
		}
	case "EXPOSE":
		for _, p := range args {
			port, protocol, err := spec.ParseExpose(p)
			if err != nil {
				return err
			}
			put(&c.ExposedPorts, fmt.Sprintf("%d/%s", port, protocol), struct{}{})
		}
	case "ENV", "LABEL":
		if !strings.Contains(args[0], "=") { // the old form: NAME VALUE
			args = []string{args[0] + "=" + strings.Join(args[1:], " ")}
		}
		for _, kv := range args {
			k, v, given := strings.Cut(kv, "=")
			switch {
			case k == "" || !given:
				return fmt.Errorf("%q: want NAME=VALUE", kv)
			case strings.EqualFold(word, "ENV"):
				setEnv(c, kv)
			default:
				put(&c.Labels, k, v)
			}
		}
	case "HEALTHCHECK":
		c.Healthcheck, err = healthInstruction(rest)
	default:
		return fmt.Errorf("%s is not a valid change command: use CMD, ENTRYPOINT, ENV, EXPOSE, HEALTHCHECK, LABEL, ONBUILD, STOPSIGNAL, USER, VOLUME or WORKDIR", word)
	}
	return err
}

// list is a JSON array of strings, or else the words.
func list(text string, words []string) []string {
	var out []string
	if json.Unmarshal([]byte(text), &out) == nil && len(out) > 0 {
		return out
	}
	return words
}

// command is a program in either form of a Dockerfile.
func command(c *image.DockerOCIImageConfig, text string) []string {
	shell := c.Shell
	if len(shell) == 0 {
		shell = []string{"/bin/sh", "-c"}
	}
	return list(text, append(slices.Clone(shell), text))
}

func healthInstruction(text string) (*image.HealthcheckConfig, error) {
	h := &image.HealthcheckConfig{}
	f := flag.NewFlagSet("HEALTHCHECK", flag.ContinueOnError)
	f.SetOutput(io.Discard)
	for name, d := range map[string]*time.Duration{"interval": &h.Interval, "timeout": &h.Timeout, "start-period": &h.StartPeriod, "start-interval": &h.StartInterval} {
		f.DurationVar(d, name, 0, "")
	}
	f.IntVar(&h.Retries, "retries", 0, "")
	for strings.HasPrefix(text, "--") {
		var one string
		one, text, _ = strings.Cut(text, " ")
		text = strings.TrimSpace(text)
		if err := f.Parse([]string{one}); err != nil {
			return nil, err
		}
	}
	kind, what, _ := strings.Cut(text, " ")
	switch what = strings.TrimSpace(what); {
	case strings.EqualFold(kind, "NONE") && what == "":
		h.Test = []string{"NONE"}
	case strings.EqualFold(kind, "CMD") && what != "":
		if argv := list(what, nil); argv != nil {
			h.Test = append([]string{"CMD"}, argv...)
		} else {
			h.Test = []string{"CMD-SHELL", what}
		}
	default:
		return nil, errors.New("want NONE, or CMD and a command")
	}
	return h, nil
}

// variable matches $NAME, ${NAME}, ${NAME:-DEFAULT} and ${NAME:+OTHER}.
var variable = regexp.MustCompile(`^\$(?:([a-zA-Z_]\w*)|\{(\w+)(?::([-+])([^}$]*))?\})`)

func valueOf(env []string, name, sign, other string) (value string) {
	for _, kv := range env {
		if v, ok := strings.CutPrefix(kv, name+"="); ok {
			value = v
		}
	}
	if sign == "-" && value == "" || sign == "+" && value != "" {
		return other
	}
	return value
}

// words splits a line as a Dockerfile's: at spaces that are not in quotes nor behind a
// backslash. It replaces variables with their values in env.
func words(text string, env []string) ([]string, error) {
	var out []string
	var word strings.Builder
	var quote rune
	escaped, in, next := false, false, 0
	for i, r := range text {
		switch {
		case i < next: // of a variable
		case escaped:
			if quote == '"' && r != '"' && r != '\\' && r != '$' {
				word.WriteByte('\\')
			}
			word.WriteRune(r)
			escaped = false
		case r == '\\' && quote != '\'':
			escaped, in = true, true
		case r == '$' && quote != '\'' && variable.MatchString(text[i:]):
			m := variable.FindStringSubmatch(text[i:])
			word.WriteString(valueOf(env, m[1]+m[2], m[3], m[4]))
			in, next = true, i+len(m[0])
		case quote != 0 && r == quote:
			quote = 0
		case quote == 0 && (r == '"' || r == '\''):
			quote, in = r, true
		case quote == 0 && (r == ' ' || r == '\t'):
			if in {
				out = append(out, word.String())
			}
			word.Reset()
			in = false
		default:
			word.WriteRune(r)
			in = true
		}
	}
	if quote != 0 || escaped {
		return nil, errors.New("a quote is not closed, or a backslash ends the line")
	}
	if in {
		out = append(out, word.String())
	}
	return out, nil
}
