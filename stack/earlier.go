package stack

import (
	"context"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	public "github.com/shoalnet/shoal/client"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/typed"
	"github.com/shoalnet/shoal/internal/base/levels"
)

// Versions below strictLevel ignored some lines that are errors now. A stack that they have created gets warnings.
const strictLevel = levels.Strict

// ofEarlierVersion reports whether a service belongs to a stack, and keeps the rules of such a version.
func ofEarlierVersion(s *shoalv1.Service, stack string, level int) bool {
	return s.GetSpec().GetLabels()[LabelStack] == stack && (level < strictLevel || s.GetRules() != "")
}

// Tolerates reports whether a running stack is deployed in spite of [File.Mistakes]. It returns false if the cluster
// doesn't answer.
func Tolerates(ctx context.Context, c *public.Client, stack string) bool {
	plain := typed.Plain[client.Client](c)
	info, err := plain.Local.Info(ctx, &shoalv1.InfoRequest{})
	if err != nil {
		return false
	}
	services, _ := plain.Services(ctx)
	return slices.ContainsFunc(services, func(s *shoalv1.Service) bool {
		return ofEarlierVersion(s, stack, int(info.GetClusterLevel()))
	})
}

// tolerated returns err, or turns it into a warning if the stack is of an earlier version.
func (p *Plan) tolerated(err error) error {
	if err == nil || !p.earlier {
		return err
	}
	p.Warnings = append(p.Warnings, err.Error())
	return nil
}
