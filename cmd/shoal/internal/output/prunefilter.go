package output

import (
	"slices"
	"strings"
)

// PruneFilter selects the objects that a prune command removes, by their labels.
type PruneFilter struct {
	With    []string // an object must have all of these labels
	Without []string // and none of these
}

// PruneFilterForms lists the filters that Add accepts, for help texts and errors.
const PruneFilterForms = "label=KEY[=VALUE] or label!=KEY[=VALUE]"

// Add adds a value of --filter. It returns false if the value is no filter for labels.
func (f *PruneFilter) Add(filter string) bool {
	switch key, label, _ := strings.Cut(filter, "="); {
	case label == "":
		return false
	case key == "label":
		f.With = append(f.With, label)
	case key == "label!":
		f.Without = append(f.Without, label)
	default:
		return false
	}
	return true
}

// Empty reports whether the filter selects every object.
func (f *PruneFilter) Empty() bool { return len(f.With)+len(f.Without) == 0 }

// Selects reports whether an object with these labels may be removed.
func (f *PruneFilter) Selects(labels map[string]string) bool {
	has := func(label string) bool { return HasLabel(labels, label) }
	lacks := func(label string) bool { return !has(label) }
	return !slices.ContainsFunc(f.With, lacks) && !slices.ContainsFunc(f.Without, has)
}
