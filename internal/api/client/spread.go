package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
)

// spreadOnce is how many nodes take an image at the same time. Those that have it send it
// to the next ones.
const spreadOnce = 4

// A SpreadError says why a node does not have an image.
type SpreadError struct {
	Node string // name
	Err  error
}

func (e *SpreadError) Error() string { return fmt.Sprintf("node %s: %s", e.Node, Message(e.Err)) }
func (e *SpreadError) Unwrap() error { return e.Err }

// SpreadImage has nodes take an image that the node self, a manager, has: only the parts
// that they lack are sent. tell, which is called by one goroutine at a time, hears how far
// a node is, and at last "" when the node has the image. The errors are those of nodes, in
// their order.
func (c *Client) SpreadImage(ctx context.Context, self, image string, nodes []*shoalv1.NodeInfo, tell func(node, said string)) ([]*SpreadError, error) {
	resp, err := c.Node.ImageInspect(rpc.OnNode(ctx, self), &shoalv1.ImageInspectRequest{Image: image})
	if err != nil {
		return nil, err
	}
	i := resp.Image
	var mu sync.Mutex
	say := func(node, said string) {
		mu.Lock()
		defer mu.Unlock()
		tell(node, said)
	}
	errs := make([]*SpreadError, len(nodes))
	turns := make(chan struct{}, spreadOnce)
	var wg sync.WaitGroup
	for at, n := range nodes {
		wg.Go(func() {
			turns <- struct{}{}
			defer func() { <-turns }()
			err := c.sendImage(ctx, self, i, n, func(s string) { say(n.Name, s) })
			if err != nil {
				errs[at] = &SpreadError{n.Name, err}
				return
			}
			say(n.Name, "")
		})
	}
	wg.Wait()
	return slices.DeleteFunc(errs, func(e *SpreadError) bool { return e == nil }), ctx.Err()
}

// sendImage has a node take an image from those that have it.
func (c *Client) sendImage(ctx context.Context, self string, i *shoalv1.Image, n *shoalv1.NodeInfo, tell func(string)) error {
	source, _, _ := strings.Cut(i.Ref, "@")
	found, err := c.Control.FindImage(ctx, &shoalv1.FindImageRequest{Node: self, Image: source + "@" + i.Digest, Reader: n.Id})
	if err != nil {
		return err
	}
	from := found.Nodes
	if !slices.Contains(from, self) {
		from = append(from, self)
	}
	return c.fetchImage(ctx, n.GetId(), &shoalv1.ImageFetchRequest{Image: i.GetRef(), Digest: i.GetDigest(), Nodes: from, Permit: found.GetPermit()}, tell)
}

func (c *Client) fetchImage(ctx context.Context, node string, req *shoalv1.ImageFetchRequest, tell func(string)) error {
	stream, err := c.Node.ImageFetch(rpc.OnNode(ctx, node), req)
	if err != nil {
		return err
	}
	defer stream.Close()
	for stream.Receive() {
		if stream.Msg().Done != "" {
			return nil
		}
		tell(stream.Msg().Progress)
	}
	return cmp.Or(stream.Err(), errors.New("the node ended the transfer without a reason: see its agent's log"))
}

// CopyImage sends a whole image from one node to another, by their IDs, as 'image save' and 'image load' do.
func (c *Client) CopyImage(ctx context.Context, from, image, node string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	in, err := c.Node.ImageSave(rpc.OnNode(ctx, from), &shoalv1.ImageSaveRequest{Images: []string{image}})
	if err != nil {
		return err
	}
	defer in.Close()
	out := c.Node.ImageLoad(rpc.OnNode(ctx, node))
	for in.Receive() {
		if err := out.Send(&shoalv1.ImageLoadRequest{Data: in.Msg().Data}); errors.Is(err, io.EOF) {
			break // the answer says why
		} else if err != nil {
			return err
		}
	}
	if err := in.Err(); err != nil {
		return err
	}
	_, err = out.CloseAndReceive()
	return err
}

// FetchImage has a node get the managers' image of a name from other nodes, and reports whether it has done so. node is an
// ID, or "" for the agent's own.
func (c *Client) FetchImage(ctx context.Context, image, node string) bool {
	info, err := c.Local.Info(ctx, &shoalv1.InfoRequest{})
	self := info.GetNode().GetId()
	if err != nil || self == "" {
		return false
	}
	node = cmp.Or(node, self)
	found, err := c.Control.FindImage(ctx, &shoalv1.FindImageRequest{Node: self, Image: image, Reader: node})
	if err != nil || len(found.GetNodes()) == 0 {
		return false
	}
	if has, err := c.Node.ImageParts(rpc.OnNode(ctx, node), &shoalv1.ImagePartsRequest{Image: image}); err != nil || has.GetDigest() == found.GetDigest() {
		return false
	}
	req := &shoalv1.ImageFetchRequest{Image: image, Digest: found.GetDigest(), Nodes: found.GetNodes(), Permit: found.GetPermit()}
	return c.fetchImage(ctx, node, req, func(string) {}) == nil
}
