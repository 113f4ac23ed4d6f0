// Package imagecmd implements 'shoal image', and logging in to registries.
package imagecmd
