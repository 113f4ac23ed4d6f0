package cli

import (
	"context"
	"errors"
	"fmt"
	"regexp"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoalnet/shoal/cmd/shoal/internal/dockerhints"
	"github.com/shoalnet/shoal/internal/api/rpc"
)

// Execute runs a command line, reports its error, and returns the exit status.
func Execute(ctx context.Context, root *cobra.Command, args []string) int {
	ctx = rpc.WithEffects(ctx)
	root.SetArgs(args)
	errOut := root.ErrOrStderr()
	if cmd, _, err := root.Find(args); err == nil {
		cmd.Flags().VisitAll(takeLines)
	}
	err := unknownCommand(root, args)
	if err == nil {
		err = root.ExecuteContext(ctx)
	}
	if err == nil {
		return 0
	}
	var ee *ExitError
	if errors.As(err, &ee) {
		if ee.Err != nil {
			WriteError(errOut, AfterChanges(ctx, ee.Err))
		}
		return ee.Code
	}
	WriteError(errOut, AfterChanges(ctx, err))
	return 1
}

// goErrorRE is what Go's own parsers say around the reason.
var goErrorRE = regexp.MustCompile(`: (strconv\.\w+: parsing ".*": |time: )`)

var (
	digitsRE  = regexp.MustCompile(`^[1-9][0-9]*$`)
	integerRE = regexp.MustCompile(`^u?int\d*$`)
)

// tooLarge reports whether a number doesn't fit its flag. pflag then says that it must be an integer.
func tooLarge(e *pflag.InvalidValueError) bool {
	return digitsRE.MatchString(e.GetValue()) && integerRE.MatchString(e.GetFlag().Value.Type())
}

// FlagError returns the error of a flag as a usage error. It says what there is instead of a flag of Docker, and
// leaves out the names of Go's parsers.
func FlagError(cmd *cobra.Command, err error) error {
	if instead := dockerhints.ForFlag(cmd, err); instead != "" {
		err = fmt.Errorf("%w: %s", err, instead)
	}
	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok && tooLarge(invalid) {
		err = fmt.Errorf("invalid argument %q for \"--%s\" flag: value out of range", invalid.GetValue(), invalid.GetFlag().Name)
	}
	if clean := goErrorRE.ReplaceAllString(err.Error(), ": "); clean != err.Error() {
		err = errors.New(clean)
	}
	return UsageError(cmd, err)
}
