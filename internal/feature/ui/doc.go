// Package ui serves the page that 'shoal ui' opens: what runs where, what is wrong, and the most
// frequent changes. It is an [http.Handler] over package client, and a user of the cluster like any
// other: it has no access of its own to the managers' state.
//
//	browser ── GET /            the page, embedded (web/ has its source, dist/ what is served)
//	        ── POST /api/session   sign-in: a token of 'shoal token ui', or a one-time code
//	        ── GET /api/live       state, then what changed (server-sent events)
//	        ── GET /api/…          details that are read when somebody looks
//	        ── POST /api/plan      what a change would do
//	        ── POST /api/apply     the change
//
// The state of the cluster is read once for all browsers, and only while there are any (feed.go).
// The same holds for doctor on the nodes (doctor.go). Sessions of personal tokens share none of this
// with others (children.go).
//
// # Map
//
//   - problems: merges all nodes' findings into one problem for each fault
//   - uitest: runs the scripts of web/test in a browser
//
// Elsewhere: cmd/shoal/internal/uicmd.
//
// Manual: docs/operate/web-ui.md.
package ui
