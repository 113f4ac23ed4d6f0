package routing

import (
	"net/url"
	"path"
	"slices"
	"strings"
	"unicode"

	"github.com/shoalnet/shoal/internal/feature/routes/routeopt"
)

// Guard marks a route that was added as one that refuses some clients.
func (hs Hosts[R]) Guard(name, routePath string) {
	h := hs[name]
	if h.guards == nil {
		h.guards = map[string][]string{}
	}
	if key := fold(routePath); !slices.Contains(h.guards[key], routePath) {
		h.guards[key], h.longest = append(h.guards[key], routePath), max(h.longest, len(key))
	}
}

func (h *host[R]) unguard(routePath string) {
	if len(h.guards) == 0 {
		return
	}
	key := fold(routePath)
	if h.guards[key] = slices.DeleteFunc(h.guards[key], func(p string) bool { return p == routePath }); len(h.guards[key]) == 0 {
		delete(h.guards, key)
	}
}

// Guards returns the guarded routes that a server may take a request for, although Find has returned the route of
// foundHost and foundPath. some tells whether the host has guards that only a part of its paths have.
func (hs Hosts[R]) Guards(name, rawPath, foundHost, foundPath string) (guards []*R, some bool) {
	var all []string
	names := [...]string{name, "", AnyHost}
	if name != foundHost {
		names[1] = WildcardOf(name)
	}
	for _, name := range names {
		h, own := hs[name], name == foundHost
		if h != nil && len(h.guards) > 0 && (!own || len(h.paths) > 1) {
			if some = true; all == nil {
				all = spellings(rawPath)
			}
			shortest := 0 // the found route has precedence over shorter ones, unless the path leads out of it
			if found := fold(foundPath); own && Covers(found, h.match[foundPath], all[0]) {
				shortest = len(found) + 1
			}
			for _, p := range all {
				guards = h.appendGuards(guards, p, shortest)
			}
			guards = slices.DeleteFunc(guards, func(r *R) bool { return own && r == h.paths[foundPath] })
		}
		if own {
			break
		}
	}
	return guards, some
}

func (h *host[R]) appendGuards(guards []*R, folded string, shortest int) []*R {
	for n := min(len(folded), h.longest); n >= shortest; n-- {
		for _, p := range h.guards[folded[:n]] {
			if r := h.paths[p]; Covers(folded[:n], h.match[p], folded) && !slices.Contains(guards, r) {
				guards = append(guards, r)
			}
		}
	}
	return guards
}

// fold returns a path in one letter case. The way through upper case joins letters like the dotless i with their kin.
func fold(text string) string {
	return strings.Map(func(r rune) rune { return unicode.ToLower(unicode.ToUpper(r)) }, text)
}

// formats are the endings with which Rails and older Spring serve a path's page in another format.
var formats = []string{".json", ".xml", ".html", ".csv"}

// spellings returns the paths that lenient servers read a request as, in one letter case, the closest first. Express and
// ASP.NET ignore case and a final slash. Windows ignores dots and spaces at the end of a name, and the name of a stream. Some servers
// decode twice, end a name at a NUL, or look for the query after they have decoded the path.
func spellings(raw string) []string {
	for range 2 {
		if decoded, err := url.PathUnescape(raw); err == nil {
			raw = decoded
		}
	}
	if end := strings.IndexAny(raw, "?#"); end >= 0 {
		return append(decodedSpellings(raw), decodedSpellings(raw[:end])...)
	}
	return decodedSpellings(raw)
}

func decodedSpellings(decoded string) []string {
	segments := strings.Split(strings.ReplaceAll(fold(decoded), `\`, "/"), "/")
	for i, s := range segments {
		if end := strings.IndexAny(s, ";\x00"); end >= 0 {
			s = s[:end]
		}
		s, _, _ = strings.Cut(s, "::$")
		if segments[i] = strings.TrimFunc(s, unicode.IsSpace); segments[i] != ".." {
			segments[i] = strings.TrimRight(segments[i], ". ")
		}
	}
	clean := path.Clean("/" + strings.Join(segments, "/"))
	out := []string{clean}
	if clean != "/" && segments[len(segments)-1] == "" {
		out = []string{clean + "/", clean}
	}
	if ending := path.Ext(clean); slices.Contains(formats, ending) {
		out = append(out, strings.TrimSuffix(clean, ending))
	}
	return out
}

// Guarded reports whether options keep some clients from the replicas.
func Guarded(o routeopt.Options) bool { return !o.Redirects() && len(o.Guards()) > 0 }
