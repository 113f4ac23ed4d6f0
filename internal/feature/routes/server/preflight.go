package server

import "net/http"

// isPreflight reports whether a request is a browser's question about CORS.
func isPreflight(r *http.Request) bool {
	return r.Method == http.MethodOptions && r.Header["Origin"] != nil && r.Header["Access-Control-Request-Method"] != nil
}

// passesAsPreflight reports whether the option pass-preflight exempts the request from the route's login. A browser's
// preflight has no body, no upgrade and no header that names another method, so requests with these need the login.
func (x *exchange) passesAsPreflight() bool {
	if !x.route.options.PassPreflight || !isPreflight(x.r) || x.r.ContentLength != 0 {
		return false
	}
	for name := range x.r.Header {
		if name == "Upgrade" || namesHeader("X-Http-Method*", name) || namesHeader("X-Method-Override", name) {
			return false
		}
	}
	return true
}
