package server

import (
	"strings"

	"golang.org/x/net/http/httpguts"
)

// hostOf returns the host of a Host header in lower case, without its port and a final dot. It reports whether the
// header is valid.
func hostOf(header string) (string, bool) {
	host := header
	if i := strings.LastIndexByte(host, ':'); i >= 0 && !strings.HasSuffix(host, "]") {
		if strings.Trim(host[i+1:], "0123456789") != "" {
			return "", false
		}
		host = host[:i]
	}
	return strings.ToLower(strings.TrimSuffix(host, ".")), httpguts.ValidHostHeader(header)
}
