package stack

import (
	"strings"
	"testing"
)

func TestEnvFileWithValueOfSeveralLines(t *testing.T) {
	_, err := deployed(t, files{"shop.yml": web("env_file: a.env"), "a.env": "A=1\nKEY='first\nsecret words\nlast'\n"}, nil)
	if err == nil || !strings.Contains(err.Error(), "a.env:2: the quoted value of KEY has several lines") || strings.Contains(err.Error(), "secret") {
		t.Errorf("error %v, want one that names KEY and hides its value", err)
	}
	_, err = deployed(t, files{"shop.yml": web("env_file: a.env"), "a.env": "KEY='a\nb'\nexport B=1\n"}, nil)
	if err == nil || !strings.Contains(err.Error(), "a.env:3: ") || strings.Contains(err.Error(), "B=1") {
		t.Errorf("error %v, want one with the number of the line with export, and without its text", err)
	}
}
