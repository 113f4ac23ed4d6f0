package docker

import (
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/spec"
)

// otherLogDrivers are those of Docker that Shoal lacks, and the usual name of a well-known plugin.
var otherLogDrivers = []string{"awslogs", "etwlogs", "fluentd", "gcplogs", "gelf", "logentries", "loki", "splunk"}

// isLogDriver reports whether a name may be that of a log driver on a machine with Docker, and is no typing error.
func isLogDriver(name string) bool {
	return name == "" || slices.Contains(spec.LogDrivers(), name) || slices.Contains(otherLogDrivers, name) ||
		strings.ContainsAny(name, "/:")
}

// toLog returns a log driver with those of its options that Shoal has. With a driver that Shoal lacks, the output
// stays in files on the node.
func toLog(d swarm.Driver, warn warner) spec.LogConfig {
	out := spec.LogConfig{Driver: d.Name}
	if out.Validate() != nil {
		warn("log driver %s is not supported: output stays on the node, where 'service logs' reads it", d.Name)
		return spec.LogConfig{}
	}
	for _, key := range slices.Sorted(maps.Keys(d.Options)) {
		next, value := out, d.Options[key]
		if key == "mode" && value == "non-blocking" { // as all drivers are
			continue
		}
		if out.OnlyFiles() && spec.IsDetailOption(key) { // LogDetails reads it from what was posted
			if _, err := regexp.Compile(value); err != nil && strings.HasSuffix(key, "-regex") {
				warn("log option %s=%s is ignored: %v", key, value, err)
			}
			continue
		}
		err := next.SetOption(key, value)
		if next.Size != 0 {
			next.Size = min(max(next.Size, spec.MinLogSize), spec.MaxLogSize)
		}
		if next.Files = min(next.Files, spec.MaxLogFiles); err == nil {
			err = next.Validate()
		}
		switch {
		case err == nil:
			out = next
		case key == "syslog-address" && d.Name == spec.LogSyslog: // rather than send the lines to another server
			warn("log driver syslog is ignored: %v", err)
			return spec.LogConfig{}
		default:
			warn("log option %s=%s is ignored: %s", key, value, strings.TrimPrefix(logAdvice(key, value, err), ": "))
		}
	}
	return out
}

// logAdvice returns an option's error without the option.
func logAdvice(key, value string, err error) string {
	text := err.Error()
	for _, named := range []string{`log option "` + key + "=" + value + `" is unknown`,
		`log option "` + key + "=" + value + `"`, "log option " + key + "=" + value} {
		text = strings.TrimPrefix(text, named)
	}
	return text
}

// LogDetails returns the labels and variables of a task that some log options choose, as sorted KEY=VALUE with the
// escapes of URLs. A variable goes before a label of its name.
func LogDetails(t spec.Task, options map[string]string) (out []string) {
	env, chosen := map[string]string{}, map[string]string{}
	for _, e := range t.Spec.Env {
		if key, value, set := strings.Cut(e, "="); set {
			env[key] = value
		}
	}
	choose := func(option string, from map[string]string) {
		pattern, err := regexp.Compile(options[option+"-regex"])
		for key, value := range from {
			if slices.Contains(strings.Split(options[option], ","), key) || err == nil && pattern.String() != "" && pattern.MatchString(key) {
				chosen[key] = value
			}
		}
	}
	choose("labels", t.DockerLabels())
	choose("env", env)
	for _, key := range slices.Sorted(maps.Keys(chosen)) {
		out = append(out, url.QueryEscape(key)+"="+url.QueryEscape(chosen[key]))
	}
	return out
}
