// Package routecerts gets, renews and hands out the certificates of routes.
//
// Only the leader orders, so the cluster orders each certificate once. Everything that must outlast a leader is in
// Raft: certificates with their keys, ACME accounts, the time of the next attempt after a failure, and an order from
// its validation on. So a certificate that the CA has issued is downloaded, however often that fails.
//
// acmez speaks ACME. Its own sequence of an order isn't used, because that can't be resumed.
package routecerts
