package prose

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestSendable(t *testing.T) {
	err := Sendable(fmt.Errorf("caf\xe9 café: %w", io.EOF))
	if err.Error() != `caf\xe9 café: EOF` || !errors.Is(err, io.EOF) {
		t.Errorf("got %q", err)
	}
	text := Sendable(fmt.Errorf("x%s: %w", strings.Repeat("é", 9000), io.EOF)).Error()
	if len(text) > 1024 || !utf8.ValidString(text) || !strings.HasSuffix(text, ": EOF") {
		t.Errorf("got %q", text)
	}
}
