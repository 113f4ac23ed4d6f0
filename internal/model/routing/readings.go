package routing

import (
	"net/url"
	"strings"
)

// WildcardOf returns the wildcard that covers a host, or "". As in certificates, it stands for exactly one label.
func WildcardOf(host string) string {
	label, rest, ok := strings.Cut(host, ".")
	if !ok || label == "" || strings.Trim(label, "abcdefghijklmnopqrstuvwxyz0123456789-_") != "" {
		return ""
	}
	return "*." + rest
}

// readings returns two ways in which a server may read the path of a request. The strict one only decodes each
// segment. The loose one also takes encoded slashes and backslashes for slashes, joins repeated slashes, and drops
// parameters after semicolons and segments ".". ok is false if the path has a segment "..", or isn't encoded correctly.
func readings(raw string) (strict, loose string, ok bool) {
	if !strings.ContainsAny(raw, `%\;`) && !strings.Contains(raw, "//") && !strings.Contains(raw, "/.") {
		return raw, raw, true
	}
	if _, err := url.PathUnescape(raw); err != nil {
		return "", "", false
	}
	var joined strings.Builder
	for _, s := range (allEscapes | backslashes | parameters).segments(raw) {
		switch s {
		case "..":
			return "", "", false
		case "", ".":
		default:
			joined.WriteString("/" + s)
		}
	}
	if strings.HasSuffix(raw, "/") {
		joined.WriteByte('/')
	}
	segments := strings.Split(raw, "/")
	for i, s := range segments {
		if decoded := allEscapes.decode(s); !strings.Contains(decoded, "/") {
			segments[i] = decoded
		}
	}
	return strings.Join(segments, "/"), joined.String(), true
}

// Climbs reports whether a server could read an encoded path as one above its start.
func Climbs(raw string) bool {
	_, _, ok := readings(raw)
	return !ok
}

// CutPrefix returns an encoded path without a decoded prefix. The rest is empty, or begins with a slash.
func CutPrefix(raw, prefix string) (rest string, found bool) {
	rest = raw
	for i := range len(prefix) {
		size := 1
		if strings.HasPrefix(rest, "%") && prefix[i] != '/' {
			size = 3
		}
		if c, err := url.PathUnescape(rest[:min(size, len(rest))]); err != nil || c != prefix[i:i+1] {
			return raw, false
		}
		rest = rest[size:]
	}
	if rest != "" && rest[0] != '/' {
		rest = "/" + rest
	}
	return rest, true
}
