package spec

import "strings"

// LabelProject is the label with which Compose marks the containers of a project.
const LabelProject = "com.docker.compose.project"

// Project returns the Compose project of a single task, or "". A replica has its service's stack instead.
func (t *Task) Project() string {
	if t.Service != "" {
		return ""
	}
	project := t.Spec.Labels[LabelProject]
	return project[:min(len(project), MaxNameLen)]
}

// shortIDLen is the length of the ID that Docker shows, and gives a container as a name.
const shortIDLen = 12

// IsShortName reports whether an alias or a host name is one that other stacks and Compose projects don't resolve.
// project is that of the name's owner, or "" for none. A name with a dot, an ID, and a name that begins with the project's
// are full names.
func IsShortName(name, project string) bool {
	if project == "" || strings.Contains(name, ".") || NamedAfter(name, project) {
		return false
	}
	return len(name) != shortIDLen || strings.Trim(name, "0123456789abcdef") != ""
}

// NamedAfter reports whether a name begins with that of a project, and a hyphen or an underscore.
func NamedAfter(name, project string) bool {
	n := len(project)
	return len(name) > n && strings.EqualFold(name[:n], project) && strings.IndexByte("-_", name[n]) >= 0
}
