package spec

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
)

// The options labels, env, labels-regex and env-regex of json-file choose the details that 'docker logs --details' shows
// with each line. Only Docker's API reads them, so they stay in what its client has posted.

// IsDetailOption reports whether an option of a log driver that keeps files chooses details.
func IsDetailOption(key string) bool {
	return slices.Contains([]string{"labels", "env", "labels-regex", "env-regex"}, key)
}

// postedLog is the part of a posted service that has its log driver.
type postedLog struct {
	TaskTemplate struct {
		LogDriver struct{ Options map[string]string }
	}
}

// DetailOptions returns those log options of a posted service that choose details.
func (s ServiceSpec) DetailOptions() map[string]string {
	var posted postedLog
	if !strings.Contains(s.Docker, `"LogDriver":{`) || json.Unmarshal([]byte(s.Docker), &posted) != nil {
		return nil
	}
	options := posted.TaskTemplate.LogDriver.Options
	maps.DeleteFunc(options, func(key, _ string) bool { return !IsDetailOption(key) })
	return options
}

// PostedForNodes returns what nodes get of the field Docker: only the DetailOptions.
func (s ServiceSpec) PostedForNodes() string {
	var part postedLog
	if part.TaskTemplate.LogDriver.Options = s.DetailOptions(); len(part.TaskTemplate.LogDriver.Options) == 0 {
		return ""
	}
	b, _ := json.Marshal(part) // plain values: can't fail
	return string(b)
}
