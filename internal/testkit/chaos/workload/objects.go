package workload

import (
	"context"
	"errors"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/testkit/chaos/history"
	"github.com/shoalnet/shoal/spec"
)

// label holds the value of a service, config or network.
const label = "value"

// A reading is what a client saw of an object.
type reading struct {
	value   string
	version uint64
}

// A change gives an object a value, or removes it. last is the client's latest reading of the object.
type change func(ctx context.Context, c *client.Client, name, value string, last reading) error

// A kind of object is used with the same calls as the command line makes.
type kind struct {
	name    string
	read    func(ctx context.Context, c *client.Client, name string) (reading, error)
	changes map[history.Verb]change
}

var services = kind{
	name: "service",
	read: func(ctx context.Context, c *client.Client, name string) (reading, error) {
		found, err := c.Services(ctx, name)
		if err != nil {
			return reading{}, err
		}
		return reading{found[0].GetSpec().GetLabels()[label], found[0].GetVersion()}, nil
	},
	changes: map[history.Verb]change{
		history.Create: func(ctx context.Context, c *client.Client, name, value string, _ reading) error {
			_, err := c.CreateService(ctx, serviceSpec(name, value))
			return err
		},
		history.Update: func(ctx context.Context, c *client.Client, name, value string, _ reading) error {
			return updateService(ctx, c, name, value, reading{})
		},
		history.Swap: updateService,
		history.Remove: func(ctx context.Context, c *client.Client, name, _ string, _ reading) error {
			return c.RemoveService(ctx, name)
		},
	},
}

// serviceSpec returns a service without replicas.
func serviceSpec(name, value string) *shoalv1.ServiceSpec {
	return &shoalv1.ServiceSpec{Name: name, Labels: map[string]string{label: value},
		EndpointMode: spec.EndpointModeDNSRR, Networks: []*shoalv1.NetworkAttachment{{Network: "default"}},
		Task: &shoalv1.TaskSpec{Command: []string{"true"}}}
}

func updateService(ctx context.Context, c *client.Client, name, value string, last reading) error {
	req := &shoalv1.UpdateServiceRequest{Ref: name, Version: last.version, Spec: serviceSpec(name, value)}
	_, err := c.UpdateService(ctx, req)
	return err
}

const config = string(spec.KindConfig)

var configs = kind{
	name: config,
	read: func(ctx context.Context, c *client.Client, name string) (reading, error) {
		found, err := c.Blobs(ctx, spec.KindConfig, name)
		if err != nil {
			return reading{}, err
		}
		return reading{value: found[0].GetLabels()[label]}, nil
	},
	changes: map[history.Verb]change{
		history.Create: func(ctx context.Context, c *client.Client, name, value string, _ reading) error {
			b := &shoalv1.Blob{Kind: config, Name: name, Labels: map[string]string{label: value}, Data: []byte(value)}
			_, err := c.Control.CreateBlob(ctx, &shoalv1.CreateBlobRequest{Blob: b})
			return err
		},
		history.Update: func(ctx context.Context, c *client.Client, name, value string, _ reading) error {
			req := &shoalv1.UpdateBlobRequest{Kind: config, Ref: name, Labels: map[string]string{label: value}}
			_, err := c.Control.UpdateBlob(ctx, req)
			return err
		},
		history.Remove: func(ctx context.Context, c *client.Client, name, _ string, _ reading) error {
			found, err := c.Blobs(ctx, spec.KindConfig, name)
			if err == nil {
				req := &shoalv1.RemoveBlobRequest{Kind: config, Ref: found[0].GetId()}
				_, err = c.Control.RemoveBlob(ctx, req)
			}
			return err
		},
	},
}

var networks = kind{
	name: "network",
	read: func(ctx context.Context, c *client.Client, name string) (reading, error) {
		found, _, err := c.Networks(ctx, name)
		if err != nil {
			return reading{}, err
		}
		return reading{value: found[0].GetLabels()[label]}, nil
	},
	changes: map[history.Verb]change{
		history.Create: func(ctx context.Context, c *client.Client, name, value string, _ reading) error {
			req := &shoalv1.CreateNetworkRequest{Name: name, Labels: map[string]string{label: value}}
			_, err := c.CreateNetwork(ctx, req)
			return err
		},
		history.Remove: func(ctx context.Context, c *client.Client, name, _ string, _ reading) error {
			found, _, err := c.Networks(ctx, name)
			if err == nil {
				req := &shoalv1.RemoveNetworkRequest{Ref: found[0].GetId()}
				_, err = c.Control.RemoveNetwork(ctx, req)
			}
			return err
		},
	},
}

// nodeLabels returns the kind whose objects are the labels of one node. The node is given by its ID: if
// it is removed, its labels go with it, and commands about them are refused.
func nodeLabels(id string) kind {
	refusal := func(err error) error {
		if connect.CodeOf(err) == connect.CodeNotFound && !client.IsUnknownOutcome(err) {
			return connect.NewError(connect.CodeFailedPrecondition, err)
		}
		return err
	}
	put := func(ctx context.Context, c *client.Client, name, value string, _ reading) error {
		req := &shoalv1.UpdateNodeRequest{Ref: id, SetLabels: map[string]string{name: value}}
		if value == "" {
			req = &shoalv1.UpdateNodeRequest{Ref: id, RemoveLabels: []string{name}}
		}
		_, err := c.Control.UpdateNode(ctx, req)
		return refusal(err)
	}
	read := func(ctx context.Context, c *client.Client, name string) (reading, error) {
		found, _, err := c.Nodes(ctx, id)
		if err != nil {
			return reading{}, refusal(err)
		}
		value, ok := found[0].GetLabels()[name]
		if !ok {
			return reading{}, connect.NewError(connect.CodeNotFound, errors.New("no such label"))
		}
		return reading{value: value}, nil
	}
	return kind{name: "label", read: read, changes: map[history.Verb]change{history.Put: put}}
}
