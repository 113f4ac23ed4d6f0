package identity

// SameFiles is for the tests that also need package cache, which imports this one.
var SameFiles = sameFiles
