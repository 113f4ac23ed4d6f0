// Package doctest checks that the manual's index lists every page. TestDocs of the command line checks the links and
// the commands in the pages.
package doctest
