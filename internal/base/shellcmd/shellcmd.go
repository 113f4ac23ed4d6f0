// Package shellcmd writes the commands that messages propose, so that a POSIX shell passes on each argument as it is.
package shellcmd

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Quote returns a word as the shell must read it. Messages show a command between single quotes, escape control
// characters and fold white space, so the result has no single quote, no control character and no two spaces in a row.
func Quote(word string) string {
	switch {
	case word != "" && word[0] != '=' && !strings.ContainsFunc(word, isSpecial): // zsh expands =NAME
		return word
	case fitsQuotes(word):
		return `"` + inQuotes.Replace(word) + `"`
	}
	// The shell drops the newlines at the end of printf's output. The third character of $IFS is a newline.
	start := strings.TrimRight(word, "\n")
	return `"$(printf "` + octal(start) + `")` + strings.Repeat("${IFS#??}", len(word)-len(start)) + `"`
}

var inQuotes = strings.NewReplacer(`\`, `\\`, `"`, `\"`, `$`, `\$`, "`", "\\`")

func isSpecial(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("_-./:=,@+%", r)
}

// fitsQuotes reports whether a word can stand between double quotes. There, an interactive shell looks up its history
// for an exclamation mark, unless an equals sign follows.
func fitsQuotes(word string) bool {
	unfit := func(r rune) bool { return !unicode.IsPrint(r) || strings.ContainsRune("'!\ufffd", r) }
	return !strings.Contains(word, "  ") && !strings.ContainsFunc(strings.ReplaceAll(word, "!=", "="), unfit)
}

// octal returns a format for which printf writes a text.
func octal(text string) string {
	var b strings.Builder
	for i := 0; i < len(text); {
		r, size := utf8.DecodeRuneInString(text[i:])
		ofPrintf := r == '%' || r == '-' && i == 0
		loneSpace := r == ' ' && !strings.HasSuffix(text[:i], " ")
		if loneSpace || !isSpecial(r) && !ofPrintf {
			b.WriteRune(r)
		} else {
			for _, c := range []byte(text[i : i+size]) {
				fmt.Fprintf(&b, `\%03o`, c)
			}
		}
		i += size
	}
	return b.String()
}

// Join returns words as one command line.
func Join(words ...string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = Quote(word)
	}
	return strings.Join(quoted, " ")
}

// Command fills the verbs of a format, as fmt does, and quotes each word that has a verb. A []string gives a word for
// each of its elements. An operand that begins with a dash gets "--" before it. For that, flags must come before
// operands, and a flag without a value must not stand before the first of several operands.
func Command(format string, args ...any) string {
	var out []string
	parts, flagsEnded := strings.Fields(format), false
	for i, part := range parts {
		verbs := min(strings.Count(strings.ReplaceAll(part, "%%", ""), "%"), len(args))
		if verbs == 0 {
			out = append(out, strings.ReplaceAll(part, "%%", "%"))
			continue
		}
		words, isList := args[0].([]string)
		if !isList {
			words = []string{fmt.Sprintf(part, args[:verbs]...)}
		}
		args = args[verbs:]
		for _, word := range words {
			if !flagsEnded && strings.HasPrefix(word, "-") && isOperand(parts, i) {
				out, flagsEnded = append(out, "--"), true
			}
			out = append(out, Quote(word))
		}
	}
	return strings.Join(out, " ")
}

// isOperand reports whether a part of a format is neither a flag nor the value of one.
func isOperand(parts []string, i int) bool {
	if parts[i][0] == '-' {
		return false
	}
	afterFlag := i > 0 && parts[i-1][0] == '-' && !strings.Contains(parts[i-1], "=")
	return !afterFlag || i == len(parts)-1
}
