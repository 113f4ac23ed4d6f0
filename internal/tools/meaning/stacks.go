package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/rogpeppe/go-internal/txtar"
)

// stackName is the name under which each case is deployed.
const stackName = "shop"

// stackCase is the files of a stack, by their paths: see cases/stacks.txtar.
type stackCase map[string][]byte

// fixedDir has the files of a case as a user edits them after the deploy has stopped.
const fixedDir = "fixed/"

func readCases() (map[string]stackCase, error) {
	archive, err := txtar.ParseFile(filepath.Join(home, "cases", "stacks.txtar"))
	if err != nil {
		return nil, err
	}
	out := map[string]stackCase{}
	for _, f := range archive.Files {
		name, path, _ := strings.Cut(f.Name, "/")
		if out[name] == nil {
			out[name] = stackCase{}
		}
		out[name][path] = f.Data
	}
	return out, nil
}

// fixed returns the case with its edited files, or nil if it has none.
func (c stackCase) fixed() (out stackCase) {
	for path, data := range c {
		if path, ok := strings.CutPrefix(path, fixedDir); ok {
			if out == nil {
				out = maps.Clone(c)
			}
			out[path] = data
		}
	}
	return out
}

// caseDir is the directory in which each case is deployed.
func (s *site) caseDir() string { return filepath.Join(s.dir, "case") }

// deploy writes a case's files, and deploys them. refused is the message of a deploy that failed.
func (s *site) deploy(ctx context.Context, c stackCase, flags ...string) (out, refused string, _ error) {
	if err := os.RemoveAll(s.caseDir()); err != nil {
		return "", "", err
	}
	argv := slices.Concat([]string{"env", "-i", "-C", s.caseDir(), "HOME=/home/user", "SHOAL_SOCKET=" + s.Nodes()[0].Socket},
		strings.Fields(string(c["shell"])), []string{s.Binary, "stack", "deploy", "--resolve-image", "never", "--prune"}, flags)
	for _, path := range slices.Sorted(maps.Keys(c)) {
		file := filepath.Join(s.caseDir(), path)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, c[path], 0o600)); err != nil {
			return "", "", err
		}
		if named, _ := filepath.Match("[0-9].yml", path); named {
			argv = append(argv, "-c", path)
		}
	}
	var stdout, stderr strings.Builder
	status, err := s.Exec(ctx, "node1", append(argv, stackName), nil, &stdout, &stderr)
	if status != 0 {
		refused = cmp.Or(stderr.String(), fmt.Sprint("exit status ", status))
	}
	return stdout.String(), refused, errors.Join(err, ctx.Err())
}

// recordStacks deploys each case, and returns a line for each object that it creates. A refused case has the line "refused".
func (s *site) recordStacks(ctx context.Context) (out []byte, _ error) {
	cases, err := readCases()
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(cases)) {
		_, refused, err := s.deploy(ctx, cases[name], "-d")
		if err != nil {
			return nil, err
		}
		lines := []string{"refused"}
		if refused != "" {
			fmt.Printf("%s is refused: %s", name, refused)
		} else if lines, err = s.objects(ctx); err != nil {
			return nil, err
		}
		for _, line := range lines {
			out = fmt.Appendln(out, name, line)
		}
		if err := s.clear(ctx); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// checkStacks restores each stack as the release has deployed it, and plans a deploy of the same files. It returns the
// plans that aren't empty, and the number of stacks.
func (s *site) checkStacks(ctx context.Context) (out []difference, count int, _ error) {
	cases, err := readCases()
	text, other := os.ReadFile(recording("stacks"))
	if err := errors.Join(err, other); err != nil {
		return nil, 0, err
	}
	recorded := map[string][]string{}
	for line := range strings.Lines(string(text)) {
		name, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		recorded[name] = append(recorded[name], rest)
	}
	for _, name := range slices.Sorted(maps.Keys(cases)) {
		if recorded[name] == nil {
			return nil, 0, fmt.Errorf("there is no recording of the stack %s: run 'scripts/compat record'", name)
		}
		if recorded[name][0] == "refused" {
			continue
		}
		count++
		if err := s.restore(ctx, recorded[name]); err != nil {
			return nil, 0, fmt.Errorf("restore the stack %s: %w", name, err)
		}
		found, err := s.plan(ctx, "stack "+name, cases[name])
		if fixed := cases[name].fixed(); err == nil && found != nil && fixed != nil {
			out = append(out, found...)
			found, err = s.plan(ctx, "fixed stack "+name, fixed)
		}
		if err := errors.Join(err, s.clear(ctx)); err != nil {
			return nil, 0, err
		}
		out = append(out, found...)
	}
	return out, count, nil
}

// errorPlaceRE finds the places at the beginning of an error.
var errorPlaceRE = regexp.MustCompile(`(?m)^shoal: (\S+:\d+(, \S+:\d+)*): `)

// plan returns a difference if a deploy of a case would stop, or change something.
func (s *site) plan(ctx context.Context, subject string, c stackCase) ([]difference, error) {
	out, refused, err := s.deploy(ctx, c, "--dry-run", "-o", "json")
	if err != nil {
		return nil, err
	}
	if m := errorPlaceRE.FindStringSubmatch(refused); m != nil {
		return []difference{{subject + ": stops at " + strings.ReplaceAll(m[1], s.caseDir()+"/", ""), refused}}, nil
	} else if refused != "" {
		return []difference{{subject + ": fails", refused}}, nil
	}
	var planned []struct {
		Action, Kind, Name string
		Fields             []string
		ReplacesTasks      bool `json:"replaces_tasks"`
	}
	if err := json.Unmarshal([]byte(out), &planned); err != nil {
		return nil, fmt.Errorf("%s: read the plan: %w", subject, err)
	}
	var found []difference
	for _, ch := range planned {
		var names []string
		for _, f := range ch.Fields {
			name, _, _ := strings.Cut(f, ":")
			names = append(names, name)
		}
		if ch.ReplacesTasks {
			names = append(names, "its tasks")
		}
		if ch.Action != "keep" {
			found = append(found, difference{fmt.Sprintf("%s: %s %s %s %v", subject, ch.Action, ch.Kind, ch.Name, names), strings.Join(ch.Fields, "\n")})
		}
	}
	return found, nil
}
