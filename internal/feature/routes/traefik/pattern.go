package traefik

import (
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"unicode"
)

// This file lists what plain regular expressions match. Routes have none, so no others convert.

// Marks in the texts of expand.
const (
	begin     = "\x02"
	end       = "\x03"
	anything  = "\x04" // any text
	inSegment = "\x05" // some texts without a slash
	something = "\x06" // some other texts
	marks     = begin + end + anything + inSegment + something
)

// expand lists the texts that a regular expression matches, with marks. A single dot counts as itself, as its authors mean it.
func expand(pattern string) ([]string, bool) {
	re, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return nil, false
	}
	return extend([]string{""}, re)
}

func extend(in []string, re *syntax.Regexp) (out []string, ok bool) {
	const most = 32
	piece := ""
	switch re.Op {
	case syntax.OpEmptyMatch:
	case syntax.OpCapture, syntax.OpConcat:
		out, ok = in, true
		for i := 0; ok && i < len(re.Sub); i++ {
			out, ok = extend(out, re.Sub[i])
		}
		return out, ok
	case syntax.OpQuest, syntax.OpAlternate:
		if re.Op == syntax.OpQuest {
			out = slices.Clone(in)
		}
		for _, sub := range re.Sub {
			more, ok := extend(in, sub)
			if out = append(out, more...); !ok || len(out) > most {
				return nil, false
			}
		}
		return out, true
	case syntax.OpBeginText:
		piece = begin
	case syntax.OpEndText:
		piece = end
	case syntax.OpAnyCharNotNL:
		piece = "."
	case syntax.OpLiteral:
		if piece = string(re.Rune); re.Flags&syntax.FoldCase != 0 {
			piece = something
		}
	default:
		piece = markOf(re)
	}
	for _, text := range in {
		out = append(out, text+piece)
	}
	return out, true
}

func markOf(re *syntax.Regexp) string {
	repeats := re.Op == syntax.OpStar || re.Op == syntax.OpPlus
	if repeats || re.Op == syntax.OpRepeat {
		re = re.Sub[0]
	}
	has := func(r rune) bool {
		for pair := range slices.Chunk(re.Rune, 2) {
			if pair[0] <= r && r <= pair[1] {
				return true
			}
		}
		return false
	}
	switch isClass := re.Op == syntax.OpCharClass; {
	case repeats && (re.Op == syntax.OpAnyCharNotNL || isClass && !strings.ContainsFunc("/a0.-%~", func(r rune) bool { return !has(r) })):
		return anything
	case isClass && !has('/'):
		return inSegment
	}
	return something
}

var placeholder = regexp.MustCompile(`\{[A-Za-z_]\w*(?::((?:[^{}]|\{[^{}]*\})*))?\}`)

// fromTemplate returns the regular expression for a host of Traefik 2, like {name:[a-z]+}.example.com.
func fromTemplate(template string) string {
	out, last := "^", 0
	for _, at := range placeholder.FindAllStringSubmatchIndex(template, -1) {
		inner := "[^.]+"
		if at[2] >= 0 {
			inner = template[at[2]:at[3]]
		}
		out, last = out+regexp.QuoteMeta(strings.ToLower(template[last:at[0]]))+"(?:"+inner+")", at[1]
	}
	return out + regexp.QuoteMeta(strings.ToLower(template[last:])) + "$"
}

var finalDomain = regexp.MustCompile(`(?:\\?\.[\w-]+)+\$?$`)

// hostsOf returns the matches of HostRegexp. A wildcard stands for it only if it takes all usual labels.
func hostsOf(value, ruleSyntax string) (out []match) {
	pattern := value
	if ruleSyntax == "v2" || ruleSyntax == "" && placeholder.MatchString(value) {
		pattern = fromTemplate(value)
	}
	re, err := regexp.Compile(pattern)
	if err != nil {
		return []match{{unknown: "HostRegexp with " + value}}
	}
	takes := func(domain string) bool {
		return !slices.ContainsFunc([]string{"a", "z9", "0", "m-n", "www", strings.Repeat("x", 40)}, func(label string) bool {
			return !re.MatchString(label + domain)
		})
	}
	texts, listed := expand(pattern)
	if listed && slices.ContainsFunc(texts, func(t string) bool { return strings.Trim(t, begin+end) == anything }) {
		return []match{{}}
	}
	if domain := strings.NewReplacer(`\`, "", "$", "").Replace(finalDomain.FindString(pattern)); domain != "" && takes(domain) &&
		!strings.Contains(pattern, "|") {
		return []match{{host: "*" + domain, hosts: re}}
	}
	for _, text := range texts {
		host, closed := strings.CutSuffix(text, end)
		if host, opened := strings.CutPrefix(host, begin); opened && closed && !strings.ContainsAny(host, marks) && re.MatchString(strings.ToLower(host)) {
			out = append(out, match{host: host})
		}
	}
	if !listed || len(out) < len(texts) {
		return []match{{unknown: "HostRegexp with " + value, hosts: re, certain: true}}
	}
	return out
}

// pathOf returns the match for a text of expand that is a path.
func pathOf(text string) (m match, ok bool) {
	text, m.exact = strings.CutSuffix(text, end)
	if open := strings.TrimRight(text, anything); open != text {
		text, m.exact = open, false
	}
	m.path = text
	return m, !strings.ContainsAny(text, marks+"?") && (!m.exact || text == "/" || !strings.HasSuffix(text, "/"))
}

// redirected is a path that a regular expression for URLs matches. deep tells that it also matches that below other paths.
type redirected struct {
	match
	deep bool
}

// redirectedPaths lists the paths that a regular expression for URLs can match.
func redirectedPaths(pattern string) (paths []redirected, ok bool) {
	texts, ok := expand(pattern)
	for _, text := range texts {
		_, rest, hasScheme := strings.Cut(text, "://")
		if !hasScheme {
			rest = text
		}
		var p redirected
		host, path, hasPath := strings.Cut(rest, "/")
		_, afterWildcard, wild := strings.Cut(strings.ReplaceAll(host, something, anything), anything)
		if hasPath {
			p.match, ok = pathOf("/" + path)
			p.deep = (wild || !hasScheme && host == "") && (p.exact || p.path != "/")
		} else { // letters could be in the path as well as in the host
			ok = !strings.ContainsFunc(afterWildcard, unicode.IsLetter) &&
				(hasScheme || strings.HasPrefix(text, begin) || !strings.ContainsFunc(text, unicode.IsLetter))
		}
		if !ok {
			return nil, false
		}
		if !slices.ContainsFunc(paths, func(o redirected) bool { return o.path == p.path && o.exact == p.exact }) {
			paths = append(paths, p)
		}
	}
	return paths, ok
}
