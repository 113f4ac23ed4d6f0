package api

import (
	"cmp"
	"encoding/json"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// filters are those of a request. Of a key's values any may match, but of labels all must,
// and so must all keys.
type filters map[string][]string

// parseFilters reads {"key":{"value":true}}, as Go's clients send it, or {"key":["value"]}.
func parseFilters(r *http.Request, known ...string) (filters, error) {
	text := r.FormValue("filters")
	if text == "" {
		return nil, nil
	}
	var raw map[string]json.RawMessage
	if err := json.Unmarshal([]byte(text), &raw); err != nil {
		return nil, status(http.StatusBadRequest, "invalid filters: %v", err)
	}
	out := filters{}
	for k, v := range raw {
		if !slices.Contains(known, k) {
			return nil, status(http.StatusBadRequest, "invalid filter '%s'", k)
		}
		var set map[string]bool
		var list []string
		if json.Unmarshal(v, &set) == nil {
			for value, on := range set {
				if on {
					list = append(list, value)
				}
			}
			slices.Sort(list)
		} else if err := json.Unmarshal(v, &list); err != nil {
			return nil, status(http.StatusBadRequest, "invalid filter '%s': want a list of values", k)
		}
		if len(list) > 0 {
			out[k] = list
		}
	}
	return out, nil
}

// any tells whether a value of a key matches, or none was given.
func (f filters) any(key string, match func(want string) bool) bool {
	return len(f[key]) == 0 || slices.ContainsFunc(f[key], match)
}

// prefix tells whether one of some texts begins as the key asks for.
func (f filters) prefix(key string, have ...string) bool {
	return f.any(key, func(want string) bool {
		return slices.ContainsFunc(have, func(h string) bool { return strings.HasPrefix(h, want) })
	})
}

// part tells whether one of some texts has what the key asks for anywhere, which may be a
// regular expression: name=^web$. Names of containers begin with a slash, which may be left out.
func (f filters) part(key string, have ...string) bool {
	return f.any(key, func(want string) bool {
		re, err := regexp.Compile(want)
		return slices.ContainsFunc(have, func(h string) bool {
			bare := strings.TrimPrefix(h, "/")
			return strings.Contains(h, want) || err == nil && (re.MatchString(h) || re.MatchString(bare))
		})
	})
}

// only refuses values of a key that nothing can have.
func (f filters) only(key string, known ...string) error {
	for _, v := range f[key] {
		if !slices.Contains(known, v) {
			return status(http.StatusBadRequest, "invalid %s filter: '%s': use %s", key, v, strings.Join(known, " or "))
		}
	}
	return nil
}

// is tells whether one of some texts is what the key asks for.
func (f filters) is(key string, have ...string) bool {
	return f.any(key, func(want string) bool { return slices.Contains(have, want) })
}

// labels tells whether all labels that a key asks for are there: KEY or KEY=VALUE.
func (f filters) labels(key string, have map[string]string) bool {
	for _, want := range f[key] {
		k, v, valued := strings.Cut(want, "=")
		if h, ok := have[k]; !ok || valued && h != v {
			return false
		}
	}
	return true
}

// flag reads a filter that is on or off; given: it is there.
func (f filters) flag(key string) (on, given bool) {
	if len(f[key]) == 0 {
		return false, false
	}
	switch strings.ToLower(f[key][0]) {
	case "1", "true", "t":
		return true, true
	}
	return false, true
}

// checkFlags refuses other values than on and off for some filters.
func (f filters) checkFlags(keys ...string) error {
	for _, key := range keys {
		for _, v := range f[key] {
			if _, err := strconv.ParseBool(v); err != nil {
				return status(http.StatusBadRequest, "invalid filter '%s=%s': use true or false", key, v)
			}
		}
	}
	return nil
}

// until reads the filter until. It is zero if none was given.
func (f filters) until() (time.Time, error) {
	if len(f["until"]) > 1 {
		return time.Time{}, status(http.StatusBadRequest, "more than one until filter specified")
	}
	if len(f["until"]) == 0 {
		return time.Time{}, nil
	}
	text := f["until"][0]
	if ago, err := time.ParseDuration(text); err == nil && text != "0" {
		return time.Now().Add(-ago), nil
	}
	for _, layout := range []string{"2006-01-02T15:04:05", "2006-01-02T15:04", "2006-01-02T15", time.DateOnly} {
		for _, zone := range []string{"", "Z07:00"} {
			if at, err := time.ParseInLocation(layout+zone, text, time.Local); err == nil {
				return at, nil
			}
		}
	}
	at, err := unixTime(text)
	if err != nil {
		return at, status(http.StatusBadRequest, "invalid filter 'until=%s': use a duration like 24h, a date, or "+
			"seconds since 1970", text)
	}
	return cmp.Or(at, time.Unix(0, 0)), nil
}

// pruneFilter reads the filters that prune has for all kinds of objects, and those named. Its function tells whether
// they select an object.
func pruneFilter(r *http.Request, more ...string) (func(map[string]string, time.Time) bool, filters, error) {
	f, err := parseFilters(r, append(more, "label", "label!", "until")...)
	if err != nil {
		return nil, nil, err
	}
	until, err := f.until()
	return func(labels map[string]string, created time.Time) bool {
		return f.labels("label", labels) && (len(f["label!"]) == 0 || !f.labels("label!", labels)) &&
			(until.IsZero() || !created.After(until))
	}, f, cmp.Or(err, f.checkFlags(more...))
}
