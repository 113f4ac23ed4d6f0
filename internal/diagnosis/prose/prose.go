// Package prose shapes messages into short lines and sentences.
package prose

import (
	"fmt"
	"regexp"
	"strings"
)

// maxText bounds what a list shows of a message of a program or registry.
const maxText = 400

// MaxHint bounds doctor's advice, which can have several commands with lists of addresses.
const MaxHint = 4000

// Short returns a message on one line, as long as a list shows it.
func Short(s string) string { return Clip(s, maxText) }

// Clip returns a text on one line, with at most so many characters.
func Clip(s string, most int) string {
	s = strings.Join(strings.Fields(s), " ")
	if r := []rune(s); len(r) > most {
		return string(r[:most]) + "…"
	}
	return s
}

// Headline divides a finding into what is wrong, and what follows.
func Headline(message string) (title, text string) {
	title = Short(message)
	if before, after, ok := strings.Cut(title, ", so "); ok {
		return before, Sentence(after)
	}
	const shortest = 20 // "task web.1: " alone says nothing
	for _, sep := range []string{"; ", ": "} {
		if before, after, ok := strings.Cut(title, sep); ok && len(before) > shortest {
			return before, Sentence(after)
		}
	}
	return title, ""
}

// plainWord starts a text that doesn't start with a name like node1 or web.2.
var plainWord = regexp.MustCompile(`^[a-z]+[ :,]`)

// Capital returns a text with a capital first letter, unless it starts with a name.
func Capital(text string) string {
	if plainWord.MatchString(text) {
		return strings.ToUpper(text[:1]) + text[1:]
	}
	return text
}

// Sentence returns a message as a short sentence.
func Sentence(text string) string {
	if text = strings.TrimSuffix(Short(text), "."); text == "" {
		return ""
	}
	return Capital(text) + "."
}

// Many returns a number with the singular or the plural of its noun.
func Many(n int, one, more string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, more)
}
