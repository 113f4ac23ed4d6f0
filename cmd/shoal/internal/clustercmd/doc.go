// Package clustercmd implements the commands for the cluster and this node's part in it: init, join, leave, info,
// version, doctor, token, ca and unlock.
package clustercmd
