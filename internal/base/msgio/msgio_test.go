package msgio

import (
	"errors"
	"io"
	"testing"
	"testing/iotest"
)

func TestReader(t *testing.T) {
	messages := []string{"", "lo w", "", "orld"}
	next := func() ([]byte, error) {
		if len(messages) == 0 {
			return nil, io.EOF
		}
		m := messages[0]
		messages = messages[1:]
		return []byte(m), nil
	}
	if got, err := io.ReadAll(iotest.OneByteReader(&Reader{Data: []byte("hel"), Next: next})); err != nil || string(got) != "hello world" {
		t.Errorf("%q, %v", got, err)
	}
	lost := errors.New("lost")
	if _, err := io.ReadAll(&Reader{Next: func() ([]byte, error) { return nil, lost }}); !errors.Is(err, lost) {
		t.Errorf("%v, want %v", err, lost)
	}
}
