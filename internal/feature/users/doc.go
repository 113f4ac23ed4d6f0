// Package users gives each person a role, keeps teams to their stacks, and records who changed what.
//
// # Map
//
//   - onnode: lets users in, has the leader check their calls, and feeds read-only sockets
//   - onleader: checks and records each call, and keeps the users' keys
//   - onleader/rights: checks the role deploy against its stacks, grants and quota
//
// Elsewhere: internal/model/calls, internal/api/access,
// spec/user.go, spec/grant.go, spec/quota.go, spec/audit.go, api/user.go, internal/state/user.go,
// internal/state/audit.go, cmd/shoal/internal/usercmd, integration/users_test.go, integration/internal/roles.
//
// Manual: docs/operate/users.md.
package users
