package converge

import (
	"errors"
	"fmt"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

// logProgressEvery is how often the progress of one phase gets a line, unless it is shown on a terminal.
const logProgressEvery = 2 * time.Second

// MoveView shows the progress of moving volumes.
type MoveView struct {
	c      *cli.Env
	quiet  bool
	phases map[string]string // that were shown last, by the move's ID
	last   string
	at     time.Time
	open   string // ID of the move whose line a terminal writes over
}

// NewMoveView returns a view of the progress of moving volumes.
func NewMoveView(c *cli.Env, quiet bool) *MoveView {
	return &MoveView{c: c, quiet: quiet, phases: map[string]string{}}
}

// Show prints the state of a move.
func (v *MoveView) Show(m *shoalv1.VolumeMove) {
	line, same := client.MoveLine(m), v.phases[m.Id] == m.Phase+m.GetWaitsFor()
	progressed := m.Phase == spec.MoveCopying && !m.GetStalled() && line != v.last
	due := progressed && (v.c.ErrIsTerminal() || time.Since(v.at) >= logProgressEvery)
	if v.quiet || same && !due {
		return
	}
	v.phases[m.Id], v.last, v.at = m.Phase+m.GetWaitsFor(), line, time.Now()
	if !v.c.ErrIsTerminal() {
		fmt.Fprintln(v.c.Err, line)
		return
	}
	if v.open != "" && (!same || v.open != m.Id) {
		fmt.Fprintln(v.c.Err)
	}
	v.c.Overwrite(line)
	v.open = m.Id
}

// ShowLine prints a line of other progress between those of the moves.
func (v *MoveView) ShowLine(line string) {
	if v.quiet {
		return
	}
	if v.open != "" {
		fmt.Fprintln(v.c.Err)
	}
	v.open = ""
	fmt.Fprintln(v.c.Err, line)
}

// End closes the last line, and returns the error of the wait as a command's.
func (v *MoveView) End(err error) error {
	if v.open != "" {
		fmt.Fprintln(v.c.Err)
	}
	if errors.Is(err, client.ErrGoesOn) {
		return cli.PendingError{Err: err}
	}
	return err
}
