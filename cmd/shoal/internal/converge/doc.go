// Package converge waits for services and for moves of volumes, and shows the progress and the warnings.
package converge
