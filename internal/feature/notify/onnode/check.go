// Package onnode names the receivers that take no messages.
package onnode

import (
	"context"
	"fmt"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/node/doctor"
)

const listTime = 3 * time.Second

// Check returns doctor's check of the receivers. Only the node's own users get the errors, which are for admins.
func Check(managers rpc.ControlClient) doctor.Check {
	return func(ctx context.Context, n *doctor.Node, r *doctor.Report) {
		if !n.Cluster().HasAll {
			return
		}
		remote := access.Attributed(ctx).User != ""
		ctx, cancel := context.WithTimeout(ctx, listTime)
		defer cancel()
		list, err := managers.ListReceivers(ctx, &shoalv1.ListReceiversRequest{})
		if err != nil || len(list.GetReceivers()) == 0 { // other checks name a leader that doesn't answer
			return
		}
		var found []doctor.Finding
		for _, to := range list.GetReceivers() {
			if to.GetError() == "" {
				continue
			}
			message := fmt.Sprintf("receiver %s can't be reached, so it learns of no problem", to.GetName())
			if !remote {
				message += ": " + to.GetError()
			}
			found = append(found, doctor.Warn(message, "Shoal keeps trying; check the receiver and the managers' way to it with 'shoal notify test'"))
		}
		if found == nil {
			found = append(found, doctor.OK("no receiver has failed"))
		}
		r.Add("notify", found...)
	}
}
