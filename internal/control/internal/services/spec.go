package services

import (
	"cmp"
	"slices"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/jobs"
	jobsleader "github.com/shoalnet/shoal/internal/feature/jobs/onleader"
	"github.com/shoalnet/shoal/internal/feature/volumes/onleader/backups"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// serviceSpec returns a request's spec as it is proposed.
func (s *Services) serviceSpec(in *shoalv1.ServiceSpec) (sp spec.ServiceSpec, err error) {
	s.h.Read(func(st *state.State) { sp, err = s.SpecIn(st, in) })
	return sp, err
}

// SpecIn converts a spec, and writes its rules as they are stored: see spec.NameAllows. Names
// that don't exist yet are services', because a stack may create its services in any order.
func (s *Services) SpecIn(st *state.State, in *shoalv1.ServiceSpec) (spec.ServiceSpec, error) {
	sp, err := api.ToServiceSpec(in)
	if len(sp.Volumes) > 0 { // the settings of a volume go with its mount
		sp.Volumes = slices.DeleteFunc(sp.Volumes, func(v spec.VolumeSettings) bool {
			return !slices.ContainsFunc(sp.Task.Mounts, func(m spec.Mount) bool { return m.Source == v.Name })
		})
	}
	isService := func(name string) bool { v, err := st.Service(name); return err == nil && v.Spec.Name == name }
	isNetwork := func(name string) bool { n, err := st.Network(name); return err == nil && n.Name == name }
	for _, list := range []*[]string{&sp.AllowFrom, &sp.AllowTo} {
		if err == nil && len(*list) > 0 {
			*list, err = spec.NameAllows(*list, isService, isNetwork)
		}
	}
	if err == nil {
		err = sp.Task.TakeAPILabel(sp.Labels)
	}
	if err == nil {
		err = cmp.Or(jobsleader.Check(sp), backups.CheckTimes(sp))
	}
	if was, _ := st.Service(sp.Name); err == nil && sp.Schedule != was.Spec.Schedule {
		err = jobs.Misleading(sp.Schedule)
	}
	if err == nil {
		err = s.routes.Prepare(st, &sp)
	}
	if err != nil {
		return sp, leader.Invalid(err)
	}
	return sp, nil
}
