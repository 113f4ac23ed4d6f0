// Package dockerhints says what Shoal has instead of the commands and flags of Docker that it lacks.
package dockerhints
