package traefik

import (
	"cmp"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/model/routeopt"
	"github.com/shoalnet/shoal/internal/model/routing"
)

// This file has the middlewares that change or redirect paths.

var (
	literalPrefix = regexp.MustCompile(`^\^?(/[\w/.~-]*)$`)
	restOfPath    = regexp.MustCompile(`^\^(/[\w/.~-]*?)?(/\??)?\(\.\*\)\$?$`)
	newPrefix     = regexp.MustCompile(`^(/[\w/.~-]*?)??/?\$(1|\{1\})$`)
)

// rewrite converts the middlewares that change the start of a path.
func (cl *claim) rewrite(kind string, m middleware) (parts []*claim) {
	o := &cl.options
	var strip []string
	add := ""
	switch kind {
	case "addprefix":
		o.AddPrefix = strings.TrimSuffix(m.take("prefix"), "/") + o.AddPrefix
		return nil
	case "stripprefix":
		m.take("forceslash")
		strip = list(m.take("prefixes"))
	case "stripprefixregex":
		prefix := literalPrefix.FindStringSubmatch(m.settings["regex"])
		if prefix == nil {
			return nil
		}
		m.take("regex")
		strip = prefix[1:]
	default:
		from, to := restOfPath.FindStringSubmatch(m.settings["regex"]), newPrefix.FindStringSubmatch(m.settings["replacement"])
		if from == nil || to == nil || !strings.HasPrefix(cl.route.Path, from[1]) {
			return cl.replace(m)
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
	return nil
}

// replace converts a replacepathregex that gives some paths below the claim's own another beginning, which ends with a slash.
func (cl *claim) replace(m middleware) (parts []*claim) {
	texts, ok := expand(m.settings["regex"])
	to := m.settings["replacement"]
	if !ok || strings.Contains(to, "$") || !strings.HasSuffix(to, "/") || cl.rewritten() {
		return nil
	}
	for _, text := range texts {
		path, anchored := strings.CutPrefix(text, begin)
		if !anchored || strings.ContainsAny(path, marks) || strings.HasPrefix(cl.route.Path+"/", path) {
			return nil
		}
		if routing.Covers(cl.route.Path, cl.options.Match, path) {
			part := cl.part(match{path: path}, m.rank)
			part.options.StripPrefix, part.options.AddPrefix = part.route.Path, strings.TrimSuffix(to, "/")
			parts = append(parts, part)
		}
	}
	clear(m.settings)
	return parts
}

func (cl *claim) rewritten() bool { return cl.options.StripPrefix+cl.options.AddPrefix != "" }

// redirect converts redirectregex, if the paths that it concerns can be listed. Those below the claim's own get further
// claims. The regular expression is then tried on some URLs to learn where it leads.
func (cl *claim) redirect(m middleware) (parts []*claim) {
	re, err := regexp.Compile(m.settings["regex"])
	paths, listed := redirectedPaths(m.settings["regex"])
	if err != nil || !listed || cl.rewritten() {
		return nil
	}
	m.take("regex")
	replacement, permanent := m.take("replacement"), isTrue(m.take("permanent"))
	for _, p := range paths {
		to := cl
		switch own := cmp.Or(cl.route.Path, "/"); {
		case cl.answered():
			return parts
		case p.exact && cl.options.Match == routeopt.Exact && p.path == own:
		case !p.exact && (strings.HasPrefix(own, p.path) || cl.options.Match != routeopt.Exact && own+"/" == p.path):
		case routing.Covers(cl.route.Path, cl.options.Match, p.path):
			to = cl.part(p.match, m.rank)
		case p.deep:
			to = cl.part(p.match, m.rank) // only to learn whether it may be ignored
			to.idle = true
		default:
			continue
		}
		target, redirects := to.follow(m.label, re, replacement, permanent)
		// Elsewhere, a well-known path means nothing, and one that only lacks its slash is open anyway.
		if redirects && p.deep && !strings.HasPrefix(p.path, "/.well-known") && !strings.HasSuffix(target, p.path+"/") {
			cl.refuse(m.label+".regex", "it also matches %s below other paths: use [^/]+ for the host", p.path)
		}
		if redirects && to != cl && to.idle == cl.idle {
			parts = append(parts, to)
		}
	}
	return parts
}

// follow gives a claim the redirect that a regular expression makes of its URLs. It returns where one of them leads.
func (cl *claim) follow(label string, re *regexp.Regexp, replacement string, permanent bool) (target string, redirects bool) {
	host, many := strings.CutPrefix(cl.route.Host, routing.AnyHost)
	if many {
		host = "any-" + templated + cmp.Or(host, ".test")
	}
	base := "https://" + host + cl.route.Path
	if cl.route.HTTP {
		base = "http://" + host + cl.route.Path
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
	plainOnly := strings.HasPrefix(strings.TrimPrefix(re.String(), "^"), "http://")
	switch cl.guarded = cl.guarded || len(whole) > 0; {
	case same(cut) && cut[0] == "https://"+host+cl.route.Path && cl.route.HTTP:
		cl.toHTTPS = true
		return whole[0], true
	case many && (len(whole) == 0 && (cl.route.HTTP || !plainOnly) || len(whole) > 0 && strings.Contains(whole[0], host)):
		cl.refuse(label, "where it leads depends on the host, and the router has many")
		return "", true
	case len(whole) == 0:
		return "", false
	case same(whole):
		o.RedirectTo = whole[0]
	case same(cut):
		o.Redirect = cut[0]
	default:
		cl.fail(label, "a route redirects to a fixed URL, or appends the rest of the path to one")
		return whole[0], true
	}
	if o.RedirectStatus = http.StatusFound; permanent {
		o.RedirectStatus = http.StatusMovedPermanently
	}
	return whole[0], true
}
