package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// newCall matches a new method of a generated interface. docs/reference/api.md allows new calls. The client
// interfaces of shoalv1connect are aliases of those of package typed.
var newCall = regexp.MustCompile(`^(api/shoal/v1/shoalv1connect|internal/api/typed)\.\w+(Client|Handler)\.\w+: added$`)

// compare returns an error for each incompatible change from the list old to the list now whose message
// begins with none of exceptions, and for each exception that matches no change.
func compare(old, now string, exceptions []string) error {
	changes, err := incompatible(old, now)
	if err != nil {
		return err
	}
	var errs []error
	for _, c := range changes {
		excepts := func(e string) bool { return strings.HasPrefix(c, e) }
		if !newCall.MatchString(c) && !slices.ContainsFunc(exceptions, excepts) {
			errs = append(errs, errors.New(c))
		}
	}
	if len(errs) > 0 {
		errs = append(errs, errors.New("programs that use these names break: keep the old ones, or list these lines in "+
			"internal/tools/compat/accepted.txt"))
	}
	for _, e := range exceptions {
		if !slices.ContainsFunc(changes, func(c string) bool { return strings.HasPrefix(c, e) }) {
			errs = append(errs, fmt.Errorf("exception %q is stale: remove it from accepted.txt and CHANGELOG.md", e))
		}
	}
	return errors.Join(errs...)
}

// incompatible returns the incompatible changes that apidiff finds between two lists of names.
func incompatible(old, now string) ([]string, error) {
	// Without its stub, a type that is no longer used would count as renamed to the type that took its place.
	for line := range strings.Lines(old) {
		if strings.HasPrefix(line, "type "+foreign) && !strings.Contains(now, line) {
			now += line
		}
	}
	oldPkg, err := parseList(old)
	if err != nil {
		return nil, fmt.Errorf("read the old list of names: %w", err)
	}
	nowPkg, err := parseList(now)
	if err != nil {
		return nil, fmt.Errorf("read the tree's list of names: %w", err)
	}
	var changes []string
	for _, c := range apidiff.Changes(oldPkg, nowPkg).Changes {
		if !c.Compatible {
			changes = append(changes, readable(c.Message))
		}
	}
	return changes, nil
}

func parseList(list string) (*types.Package, error) {
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, "list", list, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	if len(f.Decls) == 0 {
		return nil, errors.New("it is empty")
	}
	return (&types.Config{IgnoreFuncBodies: true}).Check("names", fset, []*ast.File{f}, nil)
}
