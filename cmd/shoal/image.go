package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/agent"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/client"
	"github.com/shoalnet/shoal/cmd/shoal/internal/logins"
	"github.com/shoalnet/shoal/spec"
)

// nodeRef is --node of what concerns one node: its ID, empty for this one.
func (c *cli) nodeRef(cmd *cobra.Command, ref string) (string, error) {
	if ref == "" {
		return "", nil
	}
	ns, _, err := c.nodes(cmd.Context(), ref)
	if err != nil {
		return "", err
	}
	return ns[0].Id, nil
}

func (c *cli) imageCmd() *cobra.Command {
	cmd := group("image", "Manage the images of a node", nil, c.imageLs(), c.imagePull(), c.imageRm(), c.imagePrune(), c.imageLoad(), c.imageSave(), c.imageInspect())
	cmd.Example = "  shoal image pull nginx\n  shoal image load -i web.tar"
	return cmd
}

func (c *cli) onNode(cmd *cobra.Command, node *string) {
	cmd.Flags().StringVar(node, "node", "", "node, by name or ID (default: this one)")
	_ = cmd.RegisterFlagCompletionFunc("node", c.complete(c.nodeNames))
}

// imageRow is an image for templates and JSON, in Docker's words.
type imageRow struct {
	Repository string    `json:"repository"`
	Tag        string    `json:"tag"`
	Digest     string    `json:"digest"`
	ID         string    `json:"id"`
	Size       int64     `json:"size"`
	CreatedAt  time.Time `json:"created"`
	InUse      []string  `json:"in_use,omitempty"`
	Ref        string    `json:"ref"`
}

func toImageRow(i *shoalv1.Image) imageRow {
	r := imageRow{Digest: i.Digest, ID: i.Digest, Size: i.Size, CreatedAt: time.UnixMilli(i.CreatedMs).UTC(), InUse: i.InUse, Ref: i.Ref, Tag: "<none>"}
	name, _, _ := strings.Cut(i.Name, "@")
	r.Repository = name
	if n := strings.LastIndexByte(name, ':'); n > strings.LastIndexByte(name, '/') {
		r.Repository, r.Tag = name[:n], name[n+1:]
	}
	return r
}

func shortDigest(d string) string {
	d = strings.TrimPrefix(d, "sha256:")
	return d[:min(len(d), 12)]
}

func bytesText(n int64) string {
	switch {
	case n >= 1e9:
		return fmt.Sprintf("%.2fGB", float64(n)/1e9)
	case n >= 1e6:
		return fmt.Sprintf("%.1fMB", float64(n)/1e6)
	case n >= 1e3:
		return fmt.Sprintf("%.1fkB", float64(n)/1e3)
	}
	return fmt.Sprintf("%dB", n)
}

func (c *cli) imageLs() *cobra.Command {
	var node string
	var quiet, digests bool
	cmd := &cobra.Command{Use: "ls [NAME]", Short: "List images", Example: "  shoal image ls\n  shoal image ls --node node2 -o json", Aliases: []string{"list"}, Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := c.nodeRef(cmd, node)
			if err != nil {
				return err
			}
			resp, err := c.node().ImageList(cmd.Context(), client.ForNode(&shoalv1.ImageListRequest{}, id))
			if err != nil {
				return err
			}
			var rows []imageRow
			for _, i := range resp.Msg.Images {
				r := toImageRow(i)
				if len(args) == 1 && args[0] != r.Repository && args[0] != r.Repository+":"+r.Tag {
					continue
				}
				rows = append(rows, r)
			}
			if quiet {
				for _, r := range rows {
					fmt.Fprintln(c.out, shortDigest(r.Digest))
				}
				return nil
			}
			if c.output == "json" {
				if rows == nil {
					rows = []imageRow{}
				}
				return c.json(rows)
			}
			lines := [][]string{{"REPOSITORY", "TAG", "IMAGE ID", "SIZE", "USED BY"}}
			if digests {
				lines[0][2] = "DIGEST"
			}
			for _, r := range rows {
				id := shortDigest(r.Digest)
				if digests {
					id = r.Digest
				}
				used := "-"
				if len(r.InUse) > 0 {
					used = fmt.Sprintf("%d", len(r.InUse))
				}
				lines = append(lines, []string{r.Repository, r.Tag, id, bytesText(r.Size), used})
			}
			c.table(lines)
			return nil
		}}
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "only display IDs")
	c.outputFlag(cmd, "json")
	cmd.Flags().BoolVar(&digests, "digests", false, "show digests")
	c.onNode(cmd, &node)
	return cmd
}

func (c *cli) imagePull() *cobra.Command {
	var node string
	var quiet bool
	var platform platformFlag
	cmd := &cobra.Command{Use: "pull NAME[:TAG|@DIGEST]", Short: "Pull an image to a node", Args: exactly(1),
		Example: "  shoal image pull nginx\n  shoal image pull --node node2 registry.example.com:5000/web:1.4",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := spec.ValidateImage(args[0]); err != nil {
				return err
			}
			if err := platform.parse(cmd); err != nil {
				return err
			}
			id, err := c.nodeRef(cmd, node)
			if err != nil {
				return err
			}
			if err := platform.check(cmd.Context(), c, id); err != nil {
				return err
			}
			auth, err := logins.ForImage(args[0])
			if err != nil {
				return err
			}
			stream, err := c.node().ImagePull(cmd.Context(), client.ForNode(&shoalv1.ImagePullRequest{Image: args[0], Auth: auth}, id))
			if err != nil {
				return err
			}
			defer stream.Close()
			tty, last := c.terminal() && !quiet, ""
			for stream.Receive() {
				m := stream.Msg()
				if m.Done != "" {
					if tty {
						fmt.Fprint(c.err, "\r\033[K")
					}
					fmt.Fprintln(c.out, m.Done)
					return nil
				}
				switch {
				case quiet || m.Progress == last:
				case tty:
					fmt.Fprintf(c.err, "\r\033[K%s", clip(m.Progress, 79))
				default:
					fmt.Fprintln(c.err, m.Progress)
				}
				last = m.Progress
			}
			if tty && last != "" {
				fmt.Fprintln(c.err)
			}
			if err := stream.Err(); err != nil {
				return c.api().Explain(err)
			}
			return errors.New("the node ended the pull without a reason: see its agent's log")
		}}
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "suppress the progress output")
	platform.add(cmd.Flags())
	c.onNode(cmd, &node)
	return cmd
}

func (c *cli) imageRm() *cobra.Command {
	var node string
	var force bool
	cmd := &cobra.Command{Use: "rm IMAGE [IMAGE...]", Short: "Remove images from a node", Example: "  shoal image rm web:1.3", Aliases: []string{"remove"}, Args: atLeast(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := c.nodeRef(cmd, node)
			if err != nil {
				return err
			}
			var errs []error
			for _, a := range args {
				resp, err := c.node().ImageRemove(cmd.Context(), client.ForNode(&shoalv1.ImageRemoveRequest{Image: a, Force: force}, id))
				if err != nil {
					errs = append(errs, err)
					continue
				}
				for _, r := range resp.Msg.Removed {
					fmt.Fprintln(c.out, "Untagged: "+r)
				}
			}
			return errors.Join(errs...)
		}}
	cmd.Flags().BoolVarP(&force, "force", "f", false, "remove images even if a task uses them")
	c.onNode(cmd, &node)
	return cmd
}

func (c *cli) imagePrune() *cobra.Command {
	var node, until string
	var all, force bool
	cmd := &cobra.Command{Use: "prune", Short: "Remove unused images from a node", Example: "  shoal image prune -a --filter until=24h", Args: exactly(0),
		Long: "Prune removes untagged images that no task uses. With -a it removes all images that no\ntask uses.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var unused time.Duration
			if until != "" {
				v, ok := strings.CutPrefix(until, "until=")
				if !ok {
					return usageError(cmd, fmt.Errorf("--filter %q: use until=DURATION", until))
				}
				var err error
				if unused, err = time.ParseDuration(v); err != nil || unused < 0 {
					return usageError(cmd, fmt.Errorf("--filter %q: want a duration like 24h", until))
				}
			}
			id, err := c.nodeRef(cmd, node)
			if err != nil {
				return err
			}
			resp, err := c.node().ImagePrune(cmd.Context(), client.ForNode(&shoalv1.ImagePruneRequest{All: all, UnusedMs: unused.Milliseconds()}, id))
			if err != nil {
				return err
			}
			for _, r := range resp.Msg.Removed {
				fmt.Fprintln(c.out, "Removed: "+r)
			}
			fmt.Fprintf(c.out, "Total reclaimed space: %s\n", bytesText(resp.Msg.Bytes))
			return nil
		}}
	cmd.Flags().BoolVarP(&all, "all", "a", false, "remove all unused images, not just untagged ones")
	cmd.Flags().BoolVarP(&force, "force", "f", false, "accepted for compatibility with Docker; there is no prompt")
	cmd.Flags().StringVar(&until, "filter", "", "only remove images that have been unused for this long, until=DURATION")
	c.onNode(cmd, &node)
	return cmd
}

func (c *cli) imageLoad() *cobra.Command {
	var node, input, name string
	var quiet, allNodes bool
	cmd := &cobra.Command{Use: "load", Short: "Load images from a tar archive into a node, or all nodes", Args: exactly(0),
		Long:    "Load reads a tar archive from a file or standard input, and prints the names of its images.\nThe archive is from 'docker save', or contains an OCI layout. With --all-nodes the other\nnodes then copy the missing parts from this node.",
		Example: "  shoal image load -i web.tar\n  docker save web:1.4 | shoal image load --node node2\n  docker save web:1.4 | shoal image load --all-nodes",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var others *spread
			if allNodes && node != "" {
				return usageError(cmd, errors.New("--node and --all-nodes can't be combined"))
			} else if allNodes {
				var err error
				if others, err = c.spreadTo(cmd.Context()); err != nil {
					return err
				}
			}
			in := c.in
			if input != "" {
				f, err := os.Open(input)
				if err != nil {
					return err
				}
				defer f.Close()
				in = f
			} else if _, err := c.ownTerminal(false); err != nil {
				return err
			}
			id, err := c.nodeRef(cmd, node)
			if err != nil {
				return err
			}
			stream := c.node().ImageLoad(cmd.Context())
			if id != "" {
				stream.RequestHeader().Set(agent.NodeHeader, id)
			}
			buf := make([]byte, 256<<10)
			msg := &shoalv1.ImageLoadRequest{Name: name}
			for {
				n, rerr := io.ReadFull(in, buf)
				msg.Data = buf[:n]
				if err := stream.Send(msg); err != nil && !errors.Is(err, io.EOF) {
					return err
				} else if err != nil {
					break
				}
				msg = &shoalv1.ImageLoadRequest{}
				if errors.Is(rerr, io.EOF) || errors.Is(rerr, io.ErrUnexpectedEOF) {
					break
				}
				if rerr != nil {
					return rerr
				}
			}
			resp, err := stream.CloseAndReceive()
			if err != nil {
				return c.api().Explain(err)
			}
			for _, i := range resp.Msg.Images {
				fmt.Fprintln(c.out, "Loaded image: "+i)
			}
			if others != nil {
				return c.spreadImages(cmd.Context(), others, resp.Msg.Images, quiet)
			}
			return nil
		}}
	cmd.Flags().StringVarP(&input, "input", "i", "", "read from a tar archive file (default: standard input)")
	cmd.Flags().StringVar(&name, "name", "", "image name, if the archive doesn't contain one")
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "suppress the progress output of --all-nodes")
	cmd.Flags().BoolVar(&allNodes, "all-nodes", false, "load into all nodes of the cluster; run this on a manager")
	c.onNode(cmd, &node)
	return cmd
}

func (c *cli) imageSave() *cobra.Command {
	var node, output string
	cmd := &cobra.Command{Use: "save IMAGE [IMAGE...]", Short: "Save images of a node to a tar archive", Args: atLeast(1),
		Example: "  shoal image save -o web.tar web:1.4",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			out, done, err := c.archive(cmd, output, 0o644)
			if err != nil {
				return err
			}
			defer func() { err = done(err) }()
			id, err := c.nodeRef(cmd, node)
			if err != nil {
				return err
			}
			stream, err := c.node().ImageSave(cmd.Context(), client.ForNode(&shoalv1.ImageSaveRequest{Images: args}, id))
			if err != nil {
				return err
			}
			return c.api().Explain(download(stream, out, (*shoalv1.ImageSaveResponse).GetData))
		}}
	cmd.Flags().StringVarP(&output, "output", "o", "", "write to a file (default: standard output)")
	c.onNode(cmd, &node)
	return cmd
}

// download writes the data of a stream's messages to out, and closes the stream.
func download[T any](stream *connect.ServerStreamForClient[T], out io.Writer, data func(*T) []byte) error {
	defer stream.Close()
	for stream.Receive() {
		if _, err := out.Write(data(stream.Msg())); err != nil {
			return err
		}
	}
	return stream.Err()
}

// notInPlaceOf refuses to write a file where a device, a pipe or a socket is. Files are
// written whole and then renamed, and whoever has it done by root to /dev/null has a file
// there that everybody writes to and reads from.
func notInPlaceOf(path string) error {
	i, err := os.Stat(path)
	if err != nil { // of a file that can't be written there, the write tells
		return nil
	}
	what := ""
	switch m := i.Mode(); {
	case m&os.ModeDevice != 0:
		what = "device"
	case m&os.ModeNamedPipe != 0:
		what = "pipe"
	case m&os.ModeSocket != 0:
		what = "socket"
	default:
		return nil
	}
	return fmt.Errorf("%s is a %s, not a regular file: write to standard output and redirect it", path, what)
}

func dirOf(path string) string {
	if i := strings.LastIndexByte(path, '/'); i >= 0 {
		return path[:i+1]
	}
	return "."
}

func (c *cli) imageInspect() *cobra.Command {
	var node string
	cmd := &cobra.Command{Use: "inspect IMAGE [IMAGE...]", Short: "Display detailed information on images", Example: "  shoal image inspect web:1.4", Args: atLeast(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := c.nodeRef(cmd, node)
			if err != nil {
				return err
			}
			var out []any
			for _, a := range args {
				resp, err := c.node().ImageInspect(cmd.Context(), client.ForNode(&shoalv1.ImageInspectRequest{Image: a}, id))
				if err != nil {
					return err
				}
				v, err := imageInspection(resp.Msg)
				if err != nil {
					return err
				}
				out = append(out, v)
			}
			return c.json(out)
		}}
	c.onNode(cmd, &node)
	return cmd
}

// shortcuts are Docker's commands without the noun, for who has them in the fingers.
func (c *cli) shortcuts() []*cobra.Command {
	images := c.imageLs()
	images.Use, images.Aliases = "images [NAME]", nil
	rmi := c.imageRm()
	rmi.Use, rmi.Aliases = "rmi IMAGE [IMAGE...]", nil
	out := []*cobra.Command{images, rmi, c.imagePull(), c.imageLoad(), c.imageSave()}
	for _, cmd := range out {
		cmd.Hidden = true
	}
	return out
}
