package spec

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"
)

// Limits of selectors, and of the labels that they match.
const (
	maxSelectors = 16
	maxLabel     = 512     // bytes of a key and its value
	maxLabels    = 8 << 10 // bytes of all labels of an attached container
)

// Attaches reports whether the service's backends are attached containers.
func (s ServiceSpec) Attaches() bool { return len(s.Attach) > 0 }

// Selects reports whether the service has selectors, and labels match all of them.
func (s ServiceSpec) Selects(labels map[string]string) bool {
	return s.Attaches() && !slices.ContainsFunc(s.Attach, func(selector string) bool {
		key, want, exact := strings.Cut(strings.TrimPrefix(selector, "label="), "=")
		got, ok := labels[key]
		return !ok || exact && got != want
	})
}

// ValidateSelectors checks the values of [ServiceSpec.Attach].
func ValidateSelectors(selectors []string) error {
	if len(selectors) > maxSelectors {
		return fmt.Errorf("%d selectors: use --attach %d times at most", len(selectors), maxSelectors)
	}
	for _, s := range selectors {
		label, ok := strings.CutPrefix(s, "label=")
		if !ok || label == "" || label[0] == '=' || !utf8.ValidString(label) {
			return fmt.Errorf("--attach %q: use label=KEY or label=KEY=VALUE, like label=app=shop", s)
		}
		if len(label) > maxLabel {
			return fmt.Errorf("--attach: a label of %d bytes: use %d at most", len(label), maxLabel)
		}
	}
	return nil
}

// validateProgram checks what the service runs, or that it runs nothing.
func (s ServiceSpec) validateProgram() error {
	switch t := s.Task; {
	case s.HasBackends():
		return s.validateBackends()
	case !s.Attaches():
		return t.Validate()
	case t.Image != "" || t.Health != nil || len(t.Command)+len(t.Env)+len(t.Secrets)+len(t.Configs)+len(t.Mounts) > 0:
		return errors.New("a service with --attach runs no program: leave out the image, the command and their settings")
	case s.Replicas != 0 || s.Global() || s.Job():
		return errors.New("a service with --attach has no replicas and no mode: start or stop containers with its labels instead")
	case slices.ContainsFunc(s.Ports, func(p Port) bool { return p.Mode == PortHost }):
		return errors.New("a service with --attach can't publish with mode=host: use mode=local, or publish the container's port with its own -p")
	}
	return ValidateSelectors(s.Attach)
}

// IsBackend reports whether the task is an attached container that a service has selected.
func (t Task) IsBackend() bool {
	return slices.ContainsFunc(t.Attachments, func(a Attachment) bool { return a.Service != "" })
}

// Backs reports whether the task is an attached container that the service with an ID has selected.
func (t Task) Backs(service string) bool {
	return slices.ContainsFunc(t.Attachments, func(a Attachment) bool { return a.Service == service && a.Leaving == 0 })
}

// AttachedLabels returns the labels of a container that the managers keep. Images can have long
// texts as labels, so the longest ones are left out if there are too many.
func AttachedLabels(all map[string]string) map[string]string {
	size := func(key string) int { return len(key) + len(all[key]) }
	keys := slices.SortedFunc(maps.Keys(all), func(a, b string) int { return cmp.Or(size(a)-size(b), strings.Compare(a, b)) })
	out, total := map[string]string{}, 0
	for _, k := range keys {
		if total += size(k); size(k) > maxLabel || total > maxLabels {
			break
		}
		out[k] = all[k]
	}
	return out
}

// SpareName returns the name of an attached container whose own name is taken or not allowed.
// id is the container's.
func SpareName(name, id string) string {
	suffix := "-" + id[:min(len(id), 12)]
	name = strings.ReplaceAll(name[:min(len(name), MaxNameLen-len(suffix))]+suffix, ".", "-")
	if ValidateNewName("task", name) != nil {
		return "container-" + DerivedID(id)
	}
	return name
}

// DerivedID returns an ID that is always the same for a text, and that nobody can choose.
func DerivedID(text string) string {
	sum := sha256.Sum256([]byte(text))
	for i := range sum {
		sum[i] = idAlphabet[sum[i]&31]
	}
	return string(sum[:IDLen])
}
