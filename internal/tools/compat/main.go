// Compat checks that Go programs written for released versions of Shoal still build, and that go install accepts the
// module. It runs in the module's root, and needs neither git history nor compiled packages. scripts/compat calls it.
//
//	compat              run all checks; the exit status is 1 if one fails
//	compat names DIR    print the exported names of the tree in DIR, for the directory released
package main

import (
	"fmt"
	"os"
	"strings"
)

func main() {
	switch args := os.Args[1:]; {
	case len(args) == 0:
		if !checkAll(newTree(".")) {
			os.Exit(1)
		}
	case len(args) == 2 && args[0] == "names":
		list, err := newTree(args[1]).names()
		if err == nil {
			_, err = fmt.Print(list)
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, "compat:", err)
			os.Exit(1)
		}
	default:
		fmt.Fprintln(os.Stderr, "usage: compat [names DIR]")
		os.Exit(2)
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
	if now, err := t.names(); err != nil {
		report("list the exported names", err)
	} else {
		for _, r := range releases {
			report("the exported names of "+r.commit+" are kept", r.check(now))
		}
	}
	for _, p := range platforms {
		report("packages build for "+p.name, t.builds(p.name, p.packages))
	}
	return passed
}
