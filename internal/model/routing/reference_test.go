package routing

import (
	"net/url"
	"path"
	"slices"
	"strings"
	"unicode"
)

// This file has three readers of paths that share no code. segments_test.go compares the tokenizer's results with theirs.

func referenceReadings(raw string) (strict, loose string, ok bool) {
	if !strings.ContainsAny(raw, `%\;`) && !strings.Contains(raw, "//") && !strings.Contains(raw, "/.") {
		return raw, raw, true
	}
	var joined strings.Builder
	segments := strings.Split(raw, "/")
	for i, s := range segments {
		decoded, err := url.PathUnescape(s)
		if err != nil {
			return "", "", false
		}
		for part := range strings.FieldsFuncSeq(decoded, func(r rune) bool { return r == '/' || r == '\\' }) {
			if part, _, _ = strings.Cut(part, ";"); part == ".." {
				return "", "", false
			} else if part != "" && part != "." {
				joined.WriteString("/" + part)
			}
		}
		if !strings.Contains(decoded, "/") {
			segments[i] = decoded
		}
	}
	if strings.HasSuffix(raw, "/") {
		joined.WriteByte('/')
	}
	return strings.Join(segments, "/"), joined.String(), true
}

func referenceSpellings(raw string) []string {
	for range 2 {
		if decoded, err := url.PathUnescape(raw); err == nil {
			raw = decoded
		}
	}
	if end := strings.IndexAny(raw, "?#"); end >= 0 {
		return append(referenceDecoded(raw), referenceDecoded(raw[:end])...)
	}
	return referenceDecoded(raw)
}

func referenceDecoded(decoded string) []string {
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

var (
	decodeDots        = strings.NewReplacer("%2e", ".", "%2E", ".")
	decodeSlashes     = strings.NewReplacer("%2f", "/", "%2F", "/")
	decodeBackslashes = strings.NewReplacer(`\`, "/", "%5c", "/", "%5C", "/")
	decodeSemicolons  = strings.NewReplacer("%3b", ";", "%3B", ";")
)

func referenceResolve(raw string, h habits) (path string, changed bool) {
	decode := func(habit habits, r *strings.Replacer) {
		if h&habit != 0 {
			raw = r.Replace(raw)
		}
	}
	decode(encodedDots, decodeDots)
	decode(encodedSlashes, decodeSlashes)
	decode(backslashes, decodeBackslashes)
	decode(parameters, decodeSemicolons)
	segments := strings.Split(strings.TrimPrefix(raw, "/"), "/")
	var kept []string
	for i, s := range segments {
		if h&parameters != 0 {
			s, _, _ = strings.Cut(s, ";")
		}
		last := i == len(segments)-1
		switch {
		case s == "..":
			kept = kept[:max(len(kept)-1, 0)]
		case s == ".", s == "" && !last && h&joinedSlashes != 0:
		default:
			kept = append(kept, s)
			continue
		}
		if changed = true; last {
			kept = append(kept, "")
		}
	}
	return "/" + strings.Join(kept, "/"), changed
}
