// Package routecerts gets, renews and hands out the certificates of routes.
//
// Only the leader orders, so the cluster orders each certificate once. Everything that must outlast a leader is in
// Raft: certificates with their keys, ACME accounts, and the time of the next attempt after a failure. An open order
// is not. The next leader orders again, and the CA usually gives it the same order.
//
// certmagic speaks ACME and keeps the accounts. Its own maintenance isn't used, because it stores a key and its
// certificate in separate steps, and forgets its backoff with the process.
package routecerts
