package build

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The programs that can build, in the order of preference.
const (
	docker   = "docker"
	podman   = "podman"
	buildctl = "buildctl"
)

// BuilderVariable names the program to build with.
const BuilderVariable = "SHOAL_BUILDER"

const (
	probeTimeout = 20 * time.Second
	// stopTimeout is how long a builder has to end after Ctrl-C.
	stopTimeout = 5 * time.Second
)

// findBuilder returns the first builder that is installed and answers. With one, its own error says more.
func findBuilder(ctx context.Context) (string, error) {
	probes := map[string][]string{docker: {"version", "--format", "{{.Server.Version}}"}, podman: {"info"}, buildctl: {"debug", "workers"}}
	if chosen := os.Getenv(BuilderVariable); chosen != "" {
		if probes[chosen] == nil {
			return "", fmt.Errorf("$%s is %q: use docker, podman or buildctl", BuilderVariable, chosen)
		}
		return chosen, nil
	}
	installed := slices.DeleteFunc([]string{docker, podman, buildctl}, func(name string) bool {
		_, err := exec.LookPath(name)
		return err != nil
	})
	if len(installed) == 0 {
		return "", errors.New("--build needs docker, podman or buildctl on this machine: install one of them")
	}
	for _, name := range installed[:len(installed)-1] {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		err := exec.CommandContext(ctx, name, probes[name]...).Run()
		cancel()
		if err == nil {
			return name, nil
		}
	}
	return installed[len(installed)-1], nil
}

// job is the build of one image for one platform.
type job struct {
	Image
	builder, platform string
	dir               string    // for temporary files
	output            io.Writer // nil: only that of a failure is shown
}

// run runs the builder. Its standard output goes to out, unless that is nil.
func (j job) run(ctx context.Context, out io.Writer, args ...string) error {
	cmd := exec.CommandContext(ctx, j.builder, args...)
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(os.Interrupt) }, stopTimeout
	// An attestation has the time of the build, so each would give another image.
	cmd.Env = append(os.Environ(), "BUILDX_NO_DEFAULT_ATTESTATIONS=1")
	var said bytes.Buffer
	cmd.Stderr = cmp.Or(j.output, io.Writer(&said))
	cmd.Stdout = cmp.Or(out, cmd.Stderr)
	if err := cmd.Run(); err != nil {
		text := strings.TrimSpace(said.String())
		return fmt.Errorf("'%s %s' has failed, and nothing was deployed: %w%s", j.builder, args[0], err,
			strings.TrimSuffix("\n"+text[max(len(text)-4000, 0):], "\n"))
	}
	return nil
}

// dockerfile returns the path of the recipe's Dockerfile. That of a remote context stays relative to it.
func (j job) dockerfile() (string, error) {
	r := j.Recipe
	if r.DockerfileInline != "" {
		path := filepath.Join(j.dir, "Dockerfile")
		return path, os.WriteFile(path, []byte(r.DockerfileInline), 0o600)
	}
	name := cmp.Or(r.Dockerfile, "Dockerfile")
	if filepath.IsAbs(name) || !filepath.IsAbs(r.Context) {
		return name, nil
	}
	return filepath.Join(r.Context, name), nil
}

// option is a setting of a build as the flag of docker and podman, and as that of buildctl.
type option struct{ flag, kit string }

// options returns the recipe's settings as arguments.
func (j job) options() (args []string, _ error) {
	r := j.Recipe
	add := func(o option, value string) {
		switch {
		case value == "":
		case j.builder != buildctl:
			args = append(args, o.flag+"="+value)
		default:
			args = append(args, o.kit+value)
		}
	}
	add(option{"--platform", "--opt=platform="}, j.platform)
	add(option{"--target", "--opt=target="}, r.Target)
	add(option{"--network", "--opt=force-network-mode="}, r.Network)
	for _, name := range slices.Sorted(maps.Keys(r.Args)) {
		if value := r.Args[name]; value != nil {
			add(option{"--build-arg", "--opt=build-arg:"}, name+"="+*value)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(r.Labels)) {
		add(option{"--label", "--opt=label:"}, name+"="+r.Labels[name])
	}
	for _, name := range slices.Sorted(maps.Keys(r.AdditionalContexts)) {
		source := r.AdditionalContexts[name]
		if j.builder == buildctl && filepath.IsAbs(source) {
			args, source = append(args, "--local=more-"+name+"="+source), "local:more-"+name
		}
		add(option{"--build-context", "--opt=context:"}, name+"="+source)
	}
	for _, s := range r.Secrets {
		from, defined := j.Secrets[s.Source]
		source := map[bool]string{true: "src=" + from.File, false: "env=" + from.Environment}[from.File != ""]
		if !defined || from.File+from.Environment == "" {
			return nil, fmt.Errorf("the build's secret %s needs 'file' or 'environment' under the top-level secrets", s.Source)
		}
		add(option{"--secret", "--secret="}, "id="+cmp.Or(s.Target, s.Source)+","+source)
	}
	for _, key := range r.SSH {
		add(option{"--ssh", "--ssh="}, strings.TrimSuffix(key.ID+"="+key.Path, "="))
	}
	cache := func(o option, all []string) {
		for _, c := range all {
			if j.builder == buildctl && !strings.Contains(c, "=") {
				c = "type=registry,ref=" + c
			}
			add(o, c)
		}
	}
	cache(option{"--cache-from", "--import-cache="}, r.CacheFrom)
	cache(option{"--cache-to", "--export-cache="}, r.CacheTo)
	if j.builder == buildctl {
		add(option{kit: "--opt=add-hosts="}, strings.Join(r.ExtraHosts.AsList("="), ","))
	} else {
		for _, host := range r.ExtraHosts.AsList(":") {
			add(option{flag: "--add-host"}, host)
		}
		for _, tag := range r.Tags {
			add(option{flag: "--tag"}, tag)
		}
	}
	if r.ShmSize > 0 {
		add(option{"--shm-size", "--opt=shm-size="}, strconv.FormatInt(int64(r.ShmSize), 10))
	}
	if r.NoCache {
		args = append(args, "--no-cache")
	}
	if r.Pull {
		args = append(args, map[bool]string{false: "--pull", true: "--opt=image-resolve-mode=pull"}[j.builder == buildctl])
	}
	return args, nil
}

// build builds the image, and returns its ID. buildctl keeps no images, so it writes the archive at once, and gives no ID.
func (j job) build(ctx context.Context, archive *os.File) (id string, _ error) {
	file, err := j.dockerfile()
	if err != nil {
		return "", err
	}
	options, err := j.options()
	if err != nil {
		return "", err
	}
	if j.builder == buildctl {
		places := []string{"--opt=context=" + j.Recipe.Context, "--opt=filename=" + file}
		if filepath.IsAbs(j.Recipe.Context) {
			places = []string{"--local=context=" + j.Recipe.Context, "--local=dockerfile=" + filepath.Dir(file), "--opt=filename=" + filepath.Base(file)}
		}
		return "", j.run(ctx, archive, slices.Concat([]string{"build", "--frontend=dockerfile.v0", "--output=type=docker"}, places, options)...)
	}
	idFile := filepath.Join(j.dir, "id")
	args := []string{"build", "--file=" + file, "--tag=" + j.Name, "--iidfile=" + idFile}
	if j.builder == podman {
		args = append(args, "--format=docker") // the other has no health checks
	}
	if err := j.run(ctx, nil, slices.Concat(args, options, []string{"--", j.Recipe.Context})...); err != nil {
		return "", err
	}
	text, err := os.ReadFile(idFile)
	return strings.TrimSpace(string(text)), err
}

// save writes the archive of an image that docker or podman has built.
func (j job) save(ctx context.Context, id string, archive *os.File) error {
	return j.run(ctx, archive, "save", id)
}
