// Compat checks that Go programs written for the last release still build, that the portable packages build for other
// platforms, and that go install accepts the module. It runs in the module's root, and needs no compiled packages.
// scripts/compat calls it. The exit status is 1 if a check fails.
package main

import (
	"fmt"
	"os"
	"strings"
)

// promised are the packages for other programs: see docs/reference/api.md.
var promised = []string{"./client", "./api/...", "./spec"}

func main() {
	if !checkAll(newTree(".")) {
		os.Exit(1)
	}
}

// checkAll prints the result of each check, and reports whether all passed.
func checkAll(t *tree) bool {
	passed := true
	report := func(check string, err error) {
		if err == nil {
			fmt.Println("compat: ok:", check)
			return
		}
		passed = false
		fmt.Printf("compat: FAILED: %s\n\t%s\n", check, strings.ReplaceAll(err.Error(), "\n", "\n\t"))
	}
	report("go install accepts the module", t.installable("./cmd/shoal"))
	report("the exported names of the last release are kept", t.keepsNames())
	for _, p := range platforms {
		report("packages build for "+p.name, t.builds(p.name, p.packages))
	}
	return passed
}
