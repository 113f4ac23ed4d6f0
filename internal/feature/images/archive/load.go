package archive

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
)

// Loader loads images into one node.
type Loader struct {
	Client *client.Client
	Node   string // ID; empty: the agent's own
	// Progress gets how many bytes were sent, of how many. It may be nil.
	Progress func(sent, total int64)
}

// Load sends an archive, without the layers that the node has or can get in the cluster. It returns the names of its images.
// name replaces these, unless it is empty.
func (l Loader) Load(ctx context.Context, in io.Reader, name string) ([]string, error) {
	f, size, done, err := seekable(in)
	if err != nil {
		return nil, err
	}
	defer done()
	// The node says what is wrong with an archive, and it alone unpacks a compressed one.
	if a, err := Open(f, size); err == nil {
		layout, err := a.Without(func(digests, names []string) (Parts, error) {
			if name != "" {
				names = []string{name}
			}
			return l.Parts(ctx, digests, names)
		})
		if err == nil && layout.Spared > 0 {
			return l.Send(ctx, name, layout.Size(), layout.Write)
		}
	}
	return l.Send(ctx, name, size, func(w io.Writer) error {
		_, err := io.Copy(w, io.NewSectionReader(f, 0, size))
		return err
	})
}

// seekable returns a file as it is, and copies a stream into a temporary one.
func seekable(in io.Reader) (_ io.ReaderAt, size int64, done func(), _ error) {
	if f, ok := in.(*os.File); ok {
		if st, err := f.Stat(); err == nil && st.Mode().IsRegular() {
			return f, st.Size(), func() {}, nil
		}
	}
	f, done, err := Temporary()
	if err != nil {
		return nil, 0, nil, err
	}
	if size, err = io.Copy(f, in); err != nil {
		done()
		return nil, 0, nil, fmt.Errorf("can't keep the archive while it is compared with the node's layers: %w: $TMPDIR chooses another disk", err)
	}
	return f, size, done, nil
}

// Temporary returns a file for an archive, and the function that removes it.
func Temporary() (_ *os.File, remove func(), _ error) {
	f, err := os.CreateTemp("", "shoal-image-*.tar")
	if err != nil {
		return nil, nil, err
	}
	_ = os.Remove(f.Name()) // so that a kill leaves nothing; Windows refuses that
	return f, func() { _, _ = f.Close(), os.Remove(f.Name()) }, nil
}

// Parts returns those of some parts that the node has. If it lacks any, it first gets the images of some names from other
// nodes, because a former version has most of them.
func (l Loader) Parts(ctx context.Context, digests, names []string) (Parts, error) {
	ask := func() (Parts, error) {
		resp, err := l.Client.Node.ImageParts(rpc.OnNode(ctx, l.Node), &shoalv1.ImagePartsRequest{Digests: digests})
		return resp.GetParts(), err
	}
	has, err := ask()
	if err != nil || !slices.ContainsFunc(digests, func(d string) bool { return has[d] == nil }) {
		return has, err
	}
	fetched := false
	for _, name := range names {
		fetched = l.Client.FetchImage(ctx, name, l.Node) || fetched
	}
	if fetched {
		return ask()
	}
	return has, nil
}

// messageBytes is how much of an archive goes into one message.
const messageBytes = 256 << 10

// Send sends an archive of about some size, which write makes.
func (l Loader) Send(ctx context.Context, name string, size int64, write func(io.Writer) error) ([]string, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	out := &upload{Loader: l, stream: l.Client.Node.ImageLoad(rpc.OnNode(ctx, l.Node)), name: name, size: size}
	w := bufio.NewWriterSize(out, messageBytes)
	if err := errors.Join(write(w), w.Flush()); err != nil && !errors.Is(err, io.EOF) { // the answer says why
		return nil, err
	}
	resp, err := out.stream.CloseAndReceive()
	if err != nil {
		return nil, l.Client.Explain(err)
	}
	return resp.Msg.GetImages(), nil
}

type upload struct {
	Loader
	stream     rpc.ClientStreamForClient[shoalv1.ImageLoadRequest, shoalv1.ImageLoadResponse]
	name       string // for the first message
	sent, size int64
}

func (u *upload) Write(b []byte) (int, error) {
	for part := range slices.Chunk(b, messageBytes) {
		if err := u.stream.Send(&shoalv1.ImageLoadRequest{Name: u.name, Data: part}); err != nil {
			return 0, err
		}
		u.name, u.sent = "", u.sent+int64(len(part))
		if u.Progress != nil {
			u.Progress(min(u.sent, u.size), u.size)
		}
	}
	return len(b), nil
}
