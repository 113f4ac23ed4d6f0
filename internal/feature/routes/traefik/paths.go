package traefik

import (
	"cmp"
	"net/http"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/feature/routes/routeopt"
	"github.com/shoalnet/shoal/internal/feature/routes/routing"
)

// This file has the middlewares with regular expressions. Routes have none, so only those of a plain form convert.

var (
	literalPrefix = regexp.MustCompile(`^\^?(/[\w/.~-]*)$`)
	restOfPath    = regexp.MustCompile(`^\^(/[\w/.~-]*?)?(/\??)?\(\.\*\)\$?$`)
	newPrefix     = regexp.MustCompile(`^(/[\w/.~-]*?)??/?\$(1|\{1\})$`)
)

// rewrite converts the middlewares that change the start of a path.
func (cl *claim) rewrite(kind string, m middleware) {
	o := &cl.options
	var strip []string
	add := ""
	switch kind {
	case "addprefix":
		o.AddPrefix = strings.TrimSuffix(m.take("prefix"), "/") + o.AddPrefix
		return
	case "stripprefix":
		m.take("forceslash")
		strip = list(m.take("prefixes"))
	case "stripprefixregex":
		prefix := literalPrefix.FindStringSubmatch(m.settings["regex"])
		if prefix == nil {
			return
		}
		m.take("regex")
		strip = prefix[1:]
	default:
		from, to := restOfPath.FindStringSubmatch(m.settings["regex"]), newPrefix.FindStringSubmatch(m.settings["replacement"])
		if from == nil || to == nil || !strings.HasPrefix(cl.route.Path, from[1]) {
			return
		}
		clear(m.settings)
		strip, add = from[1:2], to[1]
	}
	// Traefik strips the first prefix that a path has. Only those that some of the route's paths have matter.
	strip = slices.DeleteFunc(strip, func(p string) bool {
		return !strings.HasPrefix(cl.route.Path+"/", p) && !routing.Covers(cl.route.Path, o.Match, p)
	})
	switch {
	case o.StripPrefix+o.AddPrefix != "":
		cl.twice(m)
	case len(strip) > 1 && !strings.HasPrefix(cl.route.Path+"/", strip[0]):
		cl.fail(m.label, "a route strips one prefix: give each prefix a router of its own")
	case len(strip) > 0:
		o.StripPrefix, o.AddPrefix = strings.TrimSuffix(strip[0], "/"), add
	}
}

// redirect converts redirectregex, if the paths that it concerns can be listed. Those below the claim's own get further
// claims. The regular expression is then tried on some URLs to learn where it leads.
func (cl *claim) redirect(m middleware) (more []*claim) {
	pattern, replacement := m.settings["regex"], m.settings["replacement"]
	re, err := regexp.Compile(pattern)
	paths, listed := redirectedPaths(pattern)
	if err != nil || !listed || cl.route.Host == routing.AnyHost {
		return nil
	}
	permanent := isTrue(m.take("permanent"))
	clear(m.settings)
	for _, p := range paths {
		to := cl
		if path, option := p.place(); !strings.HasPrefix(cl.route.Path+"/", cmp.Or(p.path, "/")) || p.exact {
			if !routing.Covers(cl.route.Path, cl.options.Match, p.path) {
				continue
			}
			to = new(*cl)
			to.route.Path, to.options.Match, to.guarded = path, option, true
			to.problems, to.notes = slices.Clone(cl.problems), nil
		}
		if to.follow(m.label, re, replacement, permanent) && to != cl {
			more = append(more, to)
		}
	}
	return more
}

// follow gives a claim the redirect that a regular expression makes of its URLs, and reports whether there is one.
func (cl *claim) follow(label string, re *regexp.Regexp, replacement string, permanent bool) bool {
	base := "https://" + cl.route.Name()
	if cl.route.HTTP {
		base = "http://" + cl.route.Name()
	}
	rests := []string{"/", "/a/b.c?d=e", "/x"}
	if cl.options.Match == routeopt.Exact {
		rests = []string{map[bool]string{true: "/"}[cl.route.Path == ""]}
	}
	var whole, cut []string
	for _, rest := range rests {
		if to := re.ReplaceAllString(base+rest, replacement); re.MatchString(base+rest) && to != base+rest {
			whole, cut = append(whole, to), append(cut, strings.TrimSuffix(to, rest))
		}
	}
	o := &cl.options
	same := func(all []string) bool {
		return len(all) == len(rests) && !slices.ContainsFunc(all, func(s string) bool { return s != all[0] })
	}
	switch {
	case len(whole) == 0:
		return false
	case same(whole):
		o.RedirectTo = whole[0]
	case same(cut) && cut[0] == "https://"+cl.route.Name():
		cl.toHTTPS = true
		return false
	case same(cut):
		o.Redirect = cut[0]
	default:
		cl.fail(label, "a route redirects to a fixed URL, or appends the rest of the path to one")
		return true
	}
	if o.RedirectStatus = http.StatusFound; permanent {
		o.RedirectStatus = http.StatusMovedPermanently
	}
	return true
}

var (
	// urlParts splits a regular expression before the first slash after the scheme.
	urlParts = regexp.MustCompile(`^((?:[^/]*://)?(?:\[[^\]]*\]|[^/\[])*)(/.*)?$`)
	// inPath finds text after a wildcard, which could be in the path as well as in the host.
	inPath = regexp.MustCompile(`\.[*+].*[A-Za-z]`)
)

// redirectedPaths lists the paths that a regular expression for URLs can match.
func redirectedPaths(pattern string) (paths []match, ok bool) {
	parts := urlParts.FindStringSubmatch(strings.ReplaceAll(pattern, `\/`, "/"))
	switch {
	case parts == nil:
		return nil, false
	case parts[2] == "":
		return []match{{}}, !inPath.MatchString(parts[1]) && (strings.Contains(parts[1], "://") || !strings.ContainsFunc(parts[1], isLetter))
	}
	re, err := syntax.Parse(parts[2], syntax.Perl)
	if err != nil {
		return nil, false
	}
	all, ok := expand([]partial{{}}, re)
	for _, p := range all {
		paths = either(paths, []match{{path: p.text, exact: p.ended && !p.open}})
	}
	return paths, ok
}

func isLetter(r rune) bool { return 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' }

// partial is a text that the start of a regular expression matches.
type partial struct {
	text        string
	open, ended bool // any text may follow; the URL ends
}

// expand appends what a regular expression matches to some texts. A dot counts as itself, as its authors mean it.
func expand(in []partial, re *syntax.Regexp) (out []partial, ok bool) {
	const most = 32
	switch re.Op {
	case syntax.OpEmptyMatch:
		return in, true
	case syntax.OpCapture, syntax.OpConcat:
		out, ok = in, true
		for i := 0; ok && i < len(re.Sub); i++ {
			out, ok = expand(out, re.Sub[i])
		}
		return out, ok
	case syntax.OpQuest, syntax.OpAlternate:
		if re.Op == syntax.OpQuest {
			out = slices.Clone(in)
		}
		for _, sub := range re.Sub {
			more, ok := expand(in, sub)
			if out = append(out, more...); !ok || len(out) > most {
				return nil, false
			}
		}
		return out, true
	}
	for _, p := range in {
		switch wild := (re.Op == syntax.OpStar || re.Op == syntax.OpPlus) && re.Sub[0].Op == syntax.OpAnyCharNotNL; {
		case wild:
			p.open = true
		case re.Op == syntax.OpEndText:
			p.ended = true
		case p.open || p.ended || re.Flags&syntax.FoldCase != 0:
			return nil, false
		case re.Op == syntax.OpLiteral:
			p.text += string(re.Rune)
		case re.Op == syntax.OpAnyCharNotNL:
			p.text += "."
		default:
			return nil, false
		}
		out = append(out, p)
	}
	return out, true
}
