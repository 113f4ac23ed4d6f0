// Package users gives each person a role, keeps teams to their stacks, and records who changed what.
//
// # Map
//
//   - calls: one declaration for each call of the API: its callers, role, audit and retries
//   - access: who makes a call, who may set and see each field, and audit entries
//   - onnode: lets users in, has the leader check their calls, and feeds read-only sockets
//   - onleader: checks and records each call, and keeps the users' keys
//   - onleader/rights: checks the role deploy against its stacks, grants and quota
//
// Elsewhere: spec/user.go, spec/grant.go, spec/quota.go, spec/audit.go, api/user.go, control/state/user.go,
// control/state/audit.go, cmd/shoal/internal/usercmd, integration/users_test.go, integration/internal/roles.
//
// Feature level: 12 and 16.
//
// Manual: docs/operate/users.md.
package users
