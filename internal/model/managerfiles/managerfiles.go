// Package managerfiles names the files of a manager that other parts of its node look for.
package managerfiles

import "path/filepath"

// Lock returns the file in which a manager keeps the sealed key of its store.
func Lock(dataDir string) string { return filepath.Join(dataDir, "lock.json") }

// Mark returns the file which says that a manager has voted. It lies beside Raft's directory, and not in it.
func Mark(dataDir string) string { return filepath.Join(dataDir, "voter.json") }

// Notices is where a manager notes what it has told of a lost majority.
func Notices(dataDir string) string { return filepath.Join(dataDir, "notify.json") }
