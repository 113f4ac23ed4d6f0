package volumecmd

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/localfile"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/spec"
)

func volumeExport(c *cli.Env) *cobra.Command {
	var node, output, tempDir string
	var noPause bool
	cmd := &cobra.Command{Use: "export VOLUME", Short: "Export a volume's files as a tar archive", Args: cli.Exactly(1),
		Long: "Export writes a volume's files to a tar archive, with owners, modes, links, times and\nextended attributes. Sparse files stay sparse." +
			"\n\nThe archive of a volume in use is of one moment, as after a power failure. The node copies the\n" +
			"volume first, which needs room, and pauses the writers only for the last changes. If a writer\n" +
			"can't be paused, the export succeeds only if no file changes meanwhile.",
		Example: "  shoal volume export data > data.tar\n  shoal volume export data | gzip | ssh backup 'cat > data.tar.gz'",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			out, done, err := localfile.Archive(c, cmd, output, 0o600)
			if err != nil {
				return err
			}
			defer func() { err = done(err) }()
			id, err := backupNode(cmd.Context(), c, args[0], node, false)
			if err != nil {
				return err
			}
			return download(c, cmd, &shoalv1.VolumeExportRequest{Name: args[0], NoPause: noPause, TempDir: tempDir}, id, out)
		}}
	cmd.Flags().StringVarP(&output, "output", "o", "", "file to write (default: standard output)")
	cmd.Flags().BoolVar(&noPause, "no-pause", false, "read the files while their writers run; the archive may be inconsistent")
	cmd.Flags().StringVar(&tempDir, "temp-dir", "",
		"directory on the volume's node for the temporary copy (default: beside the volumes)")
	cmd.MarkFlagsMutuallyExclusive("no-pause", "temp-dir")
	onVolumeNode(c, cmd, &node)
	return cmd
}

func volumeImport(c *cli.Env) *cobra.Command {
	var node string
	cmd := &cobra.Command{Use: "import VOLUME [FILE]", Short: "Replace a volume's files with those in a tar archive", Args: cobra.RangeArgs(1, 2),
		Long:    "Import replaces all files of a volume with those in a tar archive, which it reads from FILE\nor standard input. The archive can be compressed with gzip. The volume is created if it\ndoesn't exist. If the import fails, or an export's checksum is wrong, the volume stays\nunchanged. First stop all tasks that use the volume: on shared storage, also the writers\non other nodes.",
		Example: "  shoal volume import data < data.tar",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := spec.ValidateVolumeName(args[0]); err != nil {
				return err
			}
			in := cmd.InOrStdin()
			if len(args) == 2 && args[1] != "-" {
				f, err := os.Open(args[1])
				if err != nil {
					return err
				}
				defer f.Close()
				in = f
			} else if c.InIsTerminal() {
				return cli.UsageError(cmd, cli.ErrArchiveAtTerminal)
			}
			id, err := backupNode(cmd.Context(), c, args[0], node, true)
			if err != nil {
				return err
			}
			stream := c.Node().VolumeImport(rpc.OnNode(cmd.Context(), id))
			msg := &shoalv1.VolumeImportRequest{Name: args[0]}
			buf := make([]byte, 256<<10)
			for {
				n, rerr := io.ReadFull(in, buf)
				msg.Data = buf[:n]
				if err := stream.Send(msg); errors.Is(err, io.EOF) {
					break // the node has an answer already
				} else if err != nil {
					return err
				}
				msg = &shoalv1.VolumeImportRequest{}
				if errors.Is(rerr, io.EOF) || errors.Is(rerr, io.ErrUnexpectedEOF) {
					break
				}
				if rerr != nil {
					return fmt.Errorf("read the archive: %w", rerr)
				}
			}
			_, err = stream.CloseAndReceive()
			return c.API().Explain(err)
		}}
	onVolumeNode(c, cmd, &node)
	return cmd
}
