package cause

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

func TestBounded(t *testing.T) {
	usual := New(Unhealthy, ExitCode, "1", Output, "no")
	huge := With(usual, strings.Repeat("a", 1<<16), "x")
	for i := range 100 {
		huge = With(huge, fmt.Sprint("z", i), strings.Repeat("€", 1000))
	}
	if Bounded(usual) != usual || Bounded(New(strings.Repeat("a", 1<<16))).Code != Other {
		t.Error("a usual cause has changed, or a huge code has stayed")
	}
	if size := len(fmt.Sprint(Bounded(huge))); size > maxArgs*(maxName+maxValue) {
		t.Errorf("a cause has %d bytes", size)
	}
}

func TestManualHasAllCodes(t *testing.T) {
	codes, err := os.ReadFile("codes.go")
	page, pageErr := os.ReadFile("../../../docs/reference/api.md")
	if err := errors.Join(err, pageErr); err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`= "(.*?)"`).FindAllStringSubmatch(string(codes), -1) {
		if !strings.Contains(string(page), "`"+m[1]+"`") {
			t.Errorf("docs/reference/api.md doesn't list %s", m[1])
		}
	}
}
