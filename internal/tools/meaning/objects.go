package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/stack"
	"github.com/shoalnet/shoal/spec"
)

// A recorded object is a line "KIND JSON". These stand for what differs between labs.
const dirMark = "/CASE"

func idMark(name string) string { return "ID(" + name + ")" }

func ours(labels map[string]string) bool { return labels[spec.LabelStack] == stackName }

// objects returns the stack's networks, configs and services. The cases have no secrets, whose data can't be read.
func (s *site) objects(ctx context.Context) (lines []string, _ error) {
	networks, _, err1 := s.api.Networks(ctx)
	configs, err2 := s.api.Control.ListBlobs(ctx, &shoalv1.ListBlobsRequest{Kind: string(spec.KindConfig)})
	services, err3 := s.api.Services(ctx)
	if err := errors.Join(err1, err2, err3); err != nil {
		return nil, err
	}
	var errs []error
	marks := []string{s.caseDir(), dirMark}
	add := func(kind string, m proto.Message) {
		b, err := protojson.Marshal(m)
		var compact bytes.Buffer // protojson varies its spaces
		errs = append(errs, err, json.Compact(&compact, b))
		lines = append(lines, kind+" "+strings.NewReplacer(marks...).Replace(compact.String()))
	}
	for _, n := range networks {
		if ours(n.Labels) {
			marks = append(marks, n.Id, idMark(n.Name))
			add("network", &shoalv1.CreateNetworkRequest{Name: n.Name, Driver: n.Driver, Labels: n.Labels, Subnets: n.Subnets,
				Gateways: n.Gateways, IpRanges: n.IpRanges, Mtu: n.Mtu, Internal: n.Internal, Options: n.Options, Policy: n.Policy})
		}
	}
	for _, c := range configs.Blobs {
		if ours(c.Labels) {
			marks = append(marks, c.Id, idMark(c.Name))
			add("config", &shoalv1.Blob{Kind: c.Kind, Name: c.Name, Labels: c.Labels, Data: c.Data, Templating: c.Templating})
		}
	}
	for _, v := range services {
		if ours(v.GetSpec().GetLabels()) {
			add("service", v.Spec)
		}
	}
	slices.Sort(lines) // services come last
	return lines, errors.Join(errs...)
}

// restore creates recorded objects.
func (s *site) restore(ctx context.Context, lines []string) error {
	marks := []string{dirMark, s.caseDir()}
	for _, line := range lines {
		kind, text, _ := strings.Cut(strings.NewReplacer(marks...).Replace(line), " ")
		name, id, err := s.create(ctx, kind, []byte(text))
		if err != nil {
			return err
		}
		marks = append(marks, idMark(name), id)
	}
	return nil
}

func (s *site) create(ctx context.Context, kind string, text []byte) (name, id string, _ error) {
	network, config, service := &shoalv1.CreateNetworkRequest{}, &shoalv1.Blob{}, &shoalv1.ServiceSpec{}
	into := map[string]proto.Message{"network": network, "config": config, "service": service}[kind]
	if into == nil {
		return "", "", fmt.Errorf("the kind %q is unknown", kind)
	}
	if err := protojson.Unmarshal(text, into); err != nil {
		return "", "", err
	}
	switch kind {
	case "network":
		n, err := s.api.CreateNetwork(ctx, network)
		return network.Name, n.GetId(), err
	case "config":
		resp, err := s.api.Control.CreateBlob(ctx, &shoalv1.CreateBlobRequest{Blob: config})
		if err != nil {
			return "", "", err
		}
		return config.Name, resp.GetBlob().GetId(), nil
	}
	v, err := s.api.CreateService(ctx, service)
	return service.Name, v.GetId(), err
}

// clear removes the stack.
func (s *site) clear(ctx context.Context) error {
	if err := stack.Delete(ctx, s.api, stackName, true, func(string) {}); !errors.Is(err, stack.ErrNothing) {
		return err
	}
	return nil
}
