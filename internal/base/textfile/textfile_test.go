package textfile

import "testing"

// TestDecodeJoinedFiles: each file that cat has joined may bring its own byte order mark.
func TestDecodeJoinedFiles(t *testing.T) {
	for text, want := range map[string]string{
		"\ufeffa=1\n\ufeffb=2\n":           "a=1\nb=2\n",
		"a=1\r\n\ufeff# note\r\n":          "a=1\r\n# note\r\n",
		"a=1\r\ufeffb=2\r":                 "a=1\rb=2\r",
		"\ufeff\ufeffa=1\n\ufeff\ufeffb=2": "a=1\nb=2", // empty files in between
		"\xff\xfea\x00\n\x00\xff\xfeb\x00": "a\nb",
		"a=\ufeff1\nb: |\n  \ufeffa,b,c\n": "a=\ufeff1\nb: |\n  \ufeffa,b,c\n", // part of a value
	} {
		got, err := Decode("file", []byte(text))
		if got != want || err != nil {
			t.Errorf("Decode(%q) = %q, %v, want %q", text, got, err, want)
		}
	}
}
