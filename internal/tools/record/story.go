package main

import (
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/shoalnet/shoal/internal/testkit/recordings"
)

//go:embed stories.txt
var stories string

// errUnfit ends a story that a release can't play.
var errUnfit = errors.New("the story doesn't fit the release")

// recordStories records each story of stories.txt that fits the release.
func recordStories(r *release, older []*release) ([]recordings.Log, error) {
	var out []recordings.Log
	for _, story := range strings.Split(stories, "\nstory ")[1:] {
		name, lines, _ := strings.Cut(story, "\n")
		c := &cluster{recorded: r, older: older, log: recordings.Log{Name: name}, now: firstClock}
		err := c.play(lines)
		switch {
		case errors.Is(err, errUnfit):
			fmt.Printf("%s: left out %s: %v\n", r.version, name, err)
		case err != nil:
			return nil, fmt.Errorf("story %s: %w", name, err)
		default:
			out = append(out, c.log)
		}
	}
	return out, nil
}

func (c *cluster) play(lines string) error {
	for line := range strings.Lines(lines) {
		line = strings.ReplaceAll(strings.TrimSpace(line), "$NOW", strconv.FormatInt(c.now, 10))
		line = strings.ReplaceAll(line, "$INDEX", strconv.Itoa(len(c.log.Entries)))
		if line == "" || line[0] == '#' {
			continue
		}
		words, fields := line, object{}
		if i := strings.Index(line, "{"); i >= 0 {
			words = line[:i]
			if err := yaml.Unmarshal([]byte(line[i:]), &fields); err != nil {
				return fmt.Errorf("%s: %w", line, err)
			}
		}
		args := slices.Concat(strings.Fields(words), []string{"", ""})
		if err := c.step(args[0], args[1], args[2], fields); err != nil {
			return fmt.Errorf("%.40s: %w", line, err)
		}
	}
	return nil
}

// step plays one line. The head of stories.txt explains the verbs.
func (c *cluster) step(verb, name, version string, fields object) error {
	program := object{"command": []string{"serve"}}
	switch verb {
	case "cluster":
		return c.create(name, fields)
	case "upgrade":
		return c.upgrade(name)
	case "node":
		return c.upsert(name, version, fields)
	case "down":
		return c.propose("set_node_status", object{"nodes": []object{{"id": nodeID(name), "status": "down"}}})
	case "network":
		network := object{"id": c.newID(), "name": name, "created": c.now}
		return c.propose("create_network", object{"network": merge(network, fields)})
	case "service":
		service := merge(object{"name": name, "replicas": 1, "task": program}, fields)
		return c.propose("create_service", object{"id": c.newID(), "created": c.now, "spec": service})
	case "update":
		return c.update(name, fields)
	case "task":
		task := object{"id": c.newID(), "name": name, "node": "n2", "created": c.now, "spec": program}
		return c.propose("create_task", merge(task, fields))
	case "report":
		return c.report(name, fields)
	case "plan":
		_, _, err := c.plan()
		return err
	case "settle":
		return c.settle()
	case "wait":
		d, err := time.ParseDuration(name)
		c.now += d.Milliseconds()
		return err
	}
	return c.propose(verb, fields)
}
