// Package conceal keeps the values of variables out of plans and messages, which end up in logs and reviews.
package conceal

import (
	"cmp"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Changes returns a line for each variable that differs between two lists of NAME=VALUE, like "LOG_LEVEL changes". The
// lines are sorted, and have no values.
func Changes(was, now []string) (lines []string) {
	before, after := byName(was), byName(now)
	all := maps.Clone(before)
	maps.Copy(all, after)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if before[name] != after[name] {
			lines = append(lines, name+" "+Verb(before[name] != "", after[name] != ""))
		}
	}
	return lines
}

// Verb says what becomes of a value that differs, from whether it was set and whether it will be.
func Verb(was, will bool) string {
	switch {
	case !was:
		return "is added"
	case !will:
		return "is removed"
	}
	return "changes"
}

// byName returns the entry that counts for each name, which is the last one.
func byName(env []string) map[string]string {
	out := map[string]string{}
	for _, e := range env {
		name, _, _ := strings.Cut(e, "=")
		out[name] = e
	}
	return out
}

var (
	secretRE = regexp.MustCompile(`(?i)passw(or)?d|passphrase|secret|basicauth|(api|app|access|master|private)key|` +
		`(^|[^a-z])((db|root|admin|user|require)?pass|pw|token|key|pin|salt|credentials?)($|[^a-z])|[^a-z](pwd|auth)$`)
	// aboutSecretRE finds the names of settings that only concern a secret.
	aboutSecretRE = regexp.MustCompile(`(?i)_(file|path|dir|name|id|url|uri|endpoint|enabled?|length|size|type|ttl|expiry|timeout|policy)$|` +
		`(^|_)(allow|enable|disable|public|random)_`)
)

// IsSecret reports whether the name of a variable suggests a password, a key or a token.
func IsSecret(name string) bool {
	return secretRE.MatchString(name) && !aboutSecretRE.MatchString(name)
}

// shortest is the length of the shortest value that a [Hider] replaces. Shorter ones match words by chance.
const shortest = 4

// A Hider replaces the secrets that a text quotes by the names of their variables. The zero value replaces nothing.
type Hider struct{ replacer *strings.Replacer }

// NewHider returns a Hider for the values of those variables whose names suggest a secret.
func NewHider(variables map[string]string) Hider {
	names := slices.DeleteFunc(slices.Collect(maps.Keys(variables)), func(name string) bool {
		return len(variables[name]) < shortest || !IsSecret(name)
	})
	slices.SortFunc(names, func(a, b string) int { // a value can begin with another one
		return cmp.Or(len(variables[b])-len(variables[a]), cmp.Compare(a, b))
	})
	var pairs []string
	for _, name := range names {
		value, quoted := variables[name], strconv.Quote(variables[name])
		pairs = append(pairs, quoted[1:len(quoted)-1], "${"+name+"}", value, "${"+name+"}")
	}
	return Hider{strings.NewReplacer(pairs...)}
}

// Text returns a text without secrets.
func (h Hider) Text(text string) string {
	if h.replacer == nil {
		return text
	}
	return h.replacer.Replace(text)
}

// Error returns an error whose text is without secrets. It returns err itself if that has none, or is nil.
func (h Hider) Error(err error) error {
	if err == nil || h.Text(err.Error()) == err.Error() {
		return err
	}
	var lines []error // new ones, because whoever unwraps an error would find the secret again
	for line := range strings.SplitSeq(h.Text(err.Error()), "\n") {
		lines = append(lines, errors.New(line))
	}
	return errors.Join(lines...)
}
