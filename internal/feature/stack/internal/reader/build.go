package reader

import "regexp"

// remoteContextRE matches what isn't a path: a URL, a Git repository, an image or another service.
var remoteContextRE = regexp.MustCompile(`^([a-z][a-z0-9+-]+://|git@|github\.com/|service:)`)

// longBuild gives a service's key build its long form, with absolute paths.
func (r *reader) longBuild(s map[string]any, dir string) {
	if text, short := s["build"].(string); short {
		s["build"] = map[string]any{"context": text}
	}
	build := mapAt(s, "build")
	if build == nil {
		return
	}
	resolve := func(in map[string]any, key string) {
		if path, ok := in[key].(string); ok && !remoteContextRE.MatchString(path) {
			in[key] = r.abs(dir, path)
		}
	}
	if build["context"] == nil && dir != r.dir { // an included file has its own directory
		build["context"] = "."
	}
	resolve(build, "context")
	if more := build["additional_contexts"]; more != nil {
		all := pairs(more)
		for name := range all {
			resolve(all, name)
		}
		build["additional_contexts"] = all
	}
}
