package stack

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

// A stack remembers that its files are a Compose project. Each of its services has a mark in its posted spec for that.

// readingMark begins the posted spec of a service that is of a stack file. Readers of that JSON skip it.
const readingMark = `{"ShoalReading":2,`

// marked returns a posted spec with the mark.
func marked(posted string) string {
	rest, ok := strings.CutPrefix(posted, "{")
	if !ok || strings.HasPrefix(posted, readingMark) || len(readingMark)+len(rest) > spec.MaxDocker {
		return posted
	}
	return readingMark + rest
}

// IsCompose reports whether a stack was last deployed with [Options.Compose].
func IsCompose(ctx context.Context, c *client.Client, stack string) (bool, error) {
	services, err := c.Services(ctx)
	return isCompose(services, stack), err
}

func isCompose(services []*shoalv1.Service, stack string) bool {
	return slices.ContainsFunc(services, func(s *shoalv1.Service) bool {
		return s.GetSpec().GetLabels()[LabelStack] == stack && wasCompose(s)
	})
}

// checkReading fails if the files of a Compose project were read as those of a stack, and nobody has asked for that.
func (p *Plan) checkReading(now cluster) error {
	f := p.objects.file
	if f == nil || f.compose || p.settings.EndCompose {
		return nil
	}
	if !isCompose(slices.Collect(maps.Values(now.services)), p.objects.Stack) {
		return nil
	}
	return fmt.Errorf("stack %s is a Compose project, and its files were not read as one: add --compose, or --compose=false "+
		"to read them as 'docker stack' does", p.objects.Stack)
}

// readingChanges returns the line of a plan for a service that only gains or loses the mark of a Compose project.
func (v *servicePlan) readingChanges() []string {
	was, will := wasCompose(v.file.deployed(v.is)), wasCompose(&shoalv1.Service{Spec: &shoalv1.ServiceSpec{Docker: v.want.Docker}})
	if was == will || v.file.former != nil {
		return nil
	}
	return []string{fmt.Sprintf("--compose: %t -> %t", was, will)}
}
