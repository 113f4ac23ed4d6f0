package routing

import (
	"path"
	"slices"
	"strings"
	"unicode"

	"github.com/shoalnet/shoal/internal/model/routeopt"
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
	var all [][]string
	names := [...]string{name, "", AnyHost}
	if name != foundHost {
		names[1] = WildcardOf(name)
	}
	for _, name := range names {
		h, own := hs[name], name == foundHost
		if h != nil && len(h.guards) > 0 && (!own || len(h.paths) > 1) {
			if some = true; all == nil {
				all = allSpellings(rawPath)
			}
			for _, paths := range all {
				shortest := 0 // the found route has precedence over shorter ones, unless the path leads out of it
				if found := fold(foundPath); own && Covers(found, h.match[foundPath], paths[0]) {
					shortest = len(found) + 1
				}
				for _, p := range paths {
					guards = h.appendGuards(guards, p, shortest)
				}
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

// lenient has the habits of the most lenient servers that decode a path once.
const lenient = allEscapes | backslashes | parameters | joinedSlashes | anyCase | nulEndsName | windowsNames

// allSpellings returns the spellings of a path for each number of times that servers decode it.
func allSpellings(raw string) [][]string {
	all := [][]string{spellings(raw, lenient)}
	if strings.Contains(allEscapes.decode(raw), "%") {
		all = append(all, spellings(raw, lenient|decodedTwice))
	}
	return all
}

// spellings returns the paths that servers with these habits read a request as, the closest first. Express and ASP.NET
// also ignore a final slash, and some servers look for the query after they have decoded the path.
func spellings(raw string, h habits) []string {
	out := withEndings(raw, h)
	if strings.ContainsAny(h.decode(raw), "?#") {
		out = append(out, withEndings(raw, h|decodedQuery)...)
	}
	return out
}

// withEndings returns a resolved path, and then the same without its final slash and without its format.
func withEndings(raw string, h habits) []string {
	segments := h.segments(raw)
	clean, _ := h.join(segments)
	if clean == "/" {
		return []string{clean}
	}
	clean = strings.TrimSuffix(clean, "/")
	out := []string{clean}
	if segments[len(segments)-1] == "" {
		out = []string{clean + "/", clean}
	}
	if ending := path.Ext(clean); slices.Contains(formats, ending) {
		out = append(out, strings.TrimSuffix(clean, ending))
	}
	return out
}

// Guarded reports whether options keep some clients from the replicas.
func Guarded(o routeopt.Options) bool { return !o.Redirects() && len(o.Guards()) > 0 }
