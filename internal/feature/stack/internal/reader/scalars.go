package reader

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/docker/go-units"
)

// kind is the type that a value has for Docker's loader.
type kind int

const (
	asInt  kind = iota + 1
	asMode      // the permissions of a file
	asSize
	asFloat
	asBool
	asText
)

// kinds has the keys whose values can be written in another type. A variable always gives text, and Compose
// accepts text for numbers and numbers for text.
var kinds = map[string]kind{
	"services.*.configs.*.mode":                         asMode,
	"services.*.secrets.*.mode":                         asMode,
	"services.*.volumes.*.tmpfs.mode":                   asMode,
	"services.*.healthcheck.retries":                    asInt,
	"services.*.deploy.replicas":                        asInt,
	"services.*.deploy.update_config.parallelism":       asInt,
	"services.*.deploy.rollback_config.parallelism":     asInt,
	"services.*.deploy.restart_policy.max_attempts":     asInt,
	"services.*.deploy.placement.max_replicas_per_node": asInt,
	"services.*.ports.*.target":                         asInt,
	"services.*.ports.*.published":                      asInt,
	"services.*.deploy.resources.limits.pids":           asInt,
	"services.*.oom_score_adj":                          asInt,
	"services.*.ulimits.*":                              asInt,
	"services.*.ulimits.*.hard":                         asInt,
	"services.*.ulimits.*.soft":                         asInt,
	"services.*.volumes.*.tmpfs.size":                   asSize,
	"services.*.deploy.*.max_failure_ratio":             asFloat,
	"services.*.healthcheck.disable":                    asBool,
	"services.*.init":                                   asBool,
	"services.*.privileged":                             asBool,
	"services.*.read_only":                              asBool,
	"services.*.stdin_open":                             asBool,
	"services.*.tty":                                    asBool,
	"services.*.env_file.*.required":                    asBool,
	"services.*.volumes.*.read_only":                    asBool,
	"services.*.volumes.*.volume.nocopy":                asBool,
	"networks.*.external":                               asBool,
	"networks.*.internal":                               asBool,
	"networks.*.attachable":                             asBool,
	"volumes.*.external":                                asBool,
	"secrets.*.external":                                asBool,
	"configs.*.external":                                asBool,
	"services.*.deploy.resources.*.cpus":                asText,
	"services.*.deploy.resources.*.memory":              asText,
	"services.*.configs.*.uid":                          asText,
	"services.*.configs.*.gid":                          asText,
	"services.*.secrets.*.uid":                          asText,
	"services.*.secrets.*.gid":                          asText,
}

// matches reports whether a path has the keys of a pattern, in which * is any key.
func matches(pattern string, path []string) bool {
	for _, key := range path {
		want, rest, _ := strings.Cut(pattern, ".")
		if want == "" || want != "*" && want != key {
			return false
		}
		pattern = rest
	}
	return pattern == ""
}

// kindOf returns the kind of a key, or 0 if its value needs no conversion.
func kindOf(path []string) kind {
	for pattern, k := range kinds {
		if matches(pattern, path) {
			return k
		}
	}
	return 0
}

// typed returns a value in the type that its key needs. Docker's rules convert only what a variable gave.
func typed(v any, path []string, docker, substituted bool) (any, error) {
	k := kindOf(path)
	if k == 0 || v == nil || docker && !substituted {
		return v, nil
	}
	text, isText := v.(string)
	key, want := path[len(path)-1], "a whole number"
	var err error
	switch {
	case k == asText:
		return fmt.Sprint(v), nil
	case !isText:
	case key == "published" && text == "": // any port, in Compose
		return 0, nil
	case k == asBool:
		v, err = parseBool(text)
		want = "true or false"
	case k == asFloat:
		v, err = strconv.ParseFloat(text, 64)
		want = "a number"
	case k == asSize:
		v, err = units.RAMInBytes(text)
		want = "a size like 64m"
	case k == asMode && docker && !strings.HasPrefix(text, "0"): // Docker's tools print a mode as a decimal number
		var mode int
		mode, err = strconv.Atoi(text)
		v = meantMode(mode)
	case k == asMode:
		v, err = strconv.ParseInt(strings.TrimPrefix(text, "0o"), 8, 32)
		want = "an octal number like 0440"
	default:
		v, err = strconv.Atoi(text)
	}
	if err != nil {
		return nil, fmt.Errorf("%s is %.80q: use %s", key, text, want)
	}
	if n, ok := v.(int64); ok {
		v = int(n)
	}
	return v, nil
}

// parseBool accepts the words of YAML 1.1, as both loaders do.
func parseBool(text string) (bool, error) {
	switch strings.ToLower(text) {
	case "y", "yes", "true", "on":
		return true, nil
	case "n", "no", "false", "off":
		return false, nil
	}
	return false, strconv.ErrSyntax
}
