package output

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/convert"
	"github.com/shoalnet/shoal/spec"
)

// CompleteFilter completes --filter: first a key with its =, then the key's values.
func CompleteFilter(cmd *cobra.Command, keys []string, values func(key string) ([]string, bool)) {
	_ = cmd.RegisterFlagCompletionFunc("filter", func(_ *cobra.Command, _ []string, begun string) ([]string, cobra.ShellCompDirective) {
		key, _, ok := strings.Cut(begun, "=")
		if !ok {
			return convert.Each(keys, func(k string) string { return k + "=" }), cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
		}
		vs, _ := values(key)
		return convert.Each(vs, func(v string) string { return key + "=" + v }), cobra.ShellCompDirectiveNoFileComp
	})
}

// filtered keeps what the filters match.
func (l *Listing[T]) filtered(cmd *cobra.Command, all []T) ([]T, error) {
	byKey := map[string][]string{}
	for _, f := range l.Want {
		k, v, ok := strings.Cut(f, "=")
		if _, known := l.Filters[k]; !ok || (!known && (k != "label" || l.Labels == nil)) {
			keys := slices.Sorted(maps.Keys(l.Filters))
			if l.Labels != nil {
				keys = append(keys, "label")
			}
			return nil, cli.UsageError(cmd, fmt.Errorf("filter %q: want KEY=VALUE, with one of the keys %s", f, strings.Join(keys, ", ")))
		}
		if ok := l.Values[k]; ok != nil && !slices.Contains(ok, v) {
			return nil, cli.UsageError(cmd, fmt.Errorf("filter %q: %s is one of %s", f, k, strings.Join(ok, ", ")))
		}
		byKey[k] = append(byKey[k], v)
	}
	var out []T
	for _, v := range all {
		keep := true
		for k, values := range byKey {
			if k == "label" {
				for _, want := range values {
					keep = keep && HasLabel(l.Labels(v), want)
				}
			} else {
				keep = keep && slices.ContainsFunc(values, func(want string) bool { return l.Filters[k](v, want) })
			}
		}
		if keep {
			out = append(out, v)
		}
	}
	return out, nil
}

// HasLabel reports whether labels have KEY, or KEY=VALUE.
func HasLabel(labels map[string]string, want string) bool {
	key, value, pair := strings.Cut(spec.Text(want), "=")
	have, ok := labels[key]
	return ok && (!pair || have == value)
}

// NameMatches reports whether a name matches Docker's name filter: a part of the name, or a regular expression.
func NameMatches(name, want string) bool {
	if strings.Contains(name, want) {
		return true
	}
	re, err := regexp.Compile(want)
	return err == nil && re.MatchString(name)
}
