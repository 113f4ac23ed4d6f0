// Package doctest checks that the manual's index lists every page, and that the map names files that exist. TestDocs of
// the command line checks the links and the commands in the pages.
package doctest
