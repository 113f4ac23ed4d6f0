package api

import (
	"maps"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// Cause is c on the wire. It returns nil for a cause without a code.
func Cause(c spec.Cause) *shoalv1.Cause {
	if c.Code == "" {
		return nil
	}
	return &shoalv1.Cause{Code: c.Code, Args: maps.Collect(c.Args.All())}
}

// ToCause is the inverse of Cause.
func ToCause(c *shoalv1.Cause) spec.Cause {
	if c.GetCode() == "" {
		return spec.Cause{}
	}
	return spec.Cause{Code: c.GetCode(), Args: spec.NewCauseArgs(c.GetArgs())}
}
