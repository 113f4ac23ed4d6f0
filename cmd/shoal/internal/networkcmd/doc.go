// Package networkcmd implements 'shoal net'.
package networkcmd
