package certpem

import (
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

const begin, end = "-----BEGIN ", "-----END "

var beginLine = regexp.MustCompile(`^[^\n-]+-----[ \t\r]*\n`)

// damage names the first block of a PEM file that can't be read. The error quotes nothing, because the file has a key.
func damage(data []byte) error {
	var blocks, certificates int
	// next counts a block, and returns its name. text begins with the block's type.
	next := func(text string) string {
		blocks++
		switch kind, _, _ := strings.Cut(text, "\n"); {
		case strings.Contains(kind, "PRIVATE KEY"):
			return "private key"
		case strings.HasPrefix(kind, "CERTIFICATE"):
			certificates++
			return fmt.Sprintf("certificate number %d", certificates)
		}
		return fmt.Sprintf("PEM block number %d", blocks)
	}
	refuse := func(name, why string) error {
		return fmt.Errorf("its %s is damaged: %s: copy that block again from its source", name, why)
	}
	const form = " line is missing, or isn't a line of its own with five dashes on each side"
	for i, text := range strings.Split(string(data), begin) {
		ends := strings.Split(text, end)[1:]
		if i > 0 {
			name := next(text)
			kind, _, _ := strings.Cut(text, "-")
			switch block, _ := pem.Decode([]byte(begin + text)); {
			case block != nil:
				ends = ends[1:]
			case !beginLine.MatchString(text):
				return refuse(name, "its BEGIN"+form)
			case !strings.Contains(strings.Join(strings.Fields(text), " ")+" ", " "+end+kind+"----- "):
				return refuse(name, "its END"+form)
			default:
				return refuse(name, "the text between its BEGIN and END lines isn't valid base64")
			}
		}
		if len(ends) > 0 {
			return refuse(next(ends[0]), "its BEGIN"+form)
		}
	}
	return errors.New("one of its PEM blocks is damaged: copy them again from their source")
}
