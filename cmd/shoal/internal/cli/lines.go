package cli

import (
	"strings"

	"github.com/spf13/pflag"
)

// takeLines lets a flag with a list take a value of several lines. By itself, it reads only the first.
func takeLines(f *pflag.Flag) {
	if list, ok := f.Value.(listValue); ok && f.Value.Type() == "stringSlice" {
		f.Value = lines{list}
	}
}

type listValue interface {
	pflag.Value
	pflag.SliceValue
}

type lines struct{ listValue }

func (l lines) Set(text string) error {
	for line := range strings.SplitSeq(text, "\n") {
		if err := l.listValue.Set(strings.TrimSuffix(line, "\r")); err != nil {
			return err
		}
	}
	return nil
}
