package incidents

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"

	"github.com/shoalnet/shoal/internal/base/printable"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
	"github.com/shoalnet/shoal/internal/model/notice"
)

// Limits in bytes. With its title and its last line, a message stays below the 4,096 of Telegram and ntfy.
const (
	maxTitle = 200
	maxLine  = 800
	maxText  = 3000
)

// maxNamed is how many affected services a message names.
const maxNamed = 10

// line returns a text as one line without control characters, and of a bounded length.
func line(text string, most int) string {
	text = printable.Line(strings.Join(strings.Fields(text), " "))
	if len(text) > most {
		text = strings.ToValidUTF8(text[:most], "") + "…"
	}
	return text
}

// unique returns a list without its repeats.
func unique(all []string) (out []string) {
	seen := map[string]bool{}
	for _, s := range all {
		if !seen[s] && s != "" {
			seen[s], out = true, append(out, s)
		}
	}
	return out
}

// compose joins as many paragraphs as fit. The title is that of the first.
func compose(state string, titles, paragraphs []string) notice.Message {
	m := notice.Message{State: state, Title: titles[0]}
	if more := len(titles) - 1; more > 0 {
		m.Title += ", and " + prose.Many(more, "more problem", "more problems")
	}
	for i, p := range paragraphs {
		if len(m.Text)+len(p) > maxText {
			m.Text += fmt.Sprintf("%d more are left out.", len(paragraphs)-i)
			break
		}
		m.Text += p + "\n\n"
	}
	m.Text = strings.TrimSpace(m.Text)
	return m
}

func beginMessage(begun, effects []Problem) notice.Message {
	var titles, paragraphs, affected []string
	for _, p := range begun {
		title := line(p.Title, maxTitle)
		lines := []string{title + ".", line(p.Text, maxLine)}
		if p.Hint != "" {
			lines = append(lines, "What to do: "+line(p.Hint, maxLine))
		}
		titles, paragraphs = append(titles, title), append(paragraphs, strings.Join(unique(lines), "\n"))
	}
	for _, p := range effects {
		affected = append(affected, p.Subject)
	}
	paragraphs = unique(paragraphs)
	if affected = unique(affected); len(affected) > 0 {
		slices.Sort(affected)
		text := "Affected services: " + strings.Join(affected[:min(len(affected), maxNamed)], ", ")
		if len(affected) > maxNamed {
			text += fmt.Sprintf(" and %d more", len(affected)-maxNamed)
		}
		paragraphs = slices.Insert(paragraphs, 1, line(text, maxLine)+". 'shoal doctor' says why.")
	}
	return compose(notice.Problem, unique(titles), paragraphs)
}

func endMessage(ended []notice.Incident) notice.Message {
	var titles, paragraphs []string
	seen := map[string]bool{}
	for _, i := range ended {
		if seen[i.Title] {
			continue
		}
		seen[i.Title] = true
		took := units.HumanDuration(time.Duration(i.Ended-i.Began) * time.Millisecond)
		titles, paragraphs = append(titles, i.Title), append(paragraphs, "Resolved: "+i.Title+". It lasted "+strings.ToLower(took)+".")
	}
	m := compose(notice.Resolved, titles, paragraphs)
	m.Title = "Resolved: " + m.Title
	return m
}

// TestMessage returns a message that proves the way to a receiver. It names the incidents that are open.
func TestMessage(told []notice.Incident) notice.Message {
	paragraphs := []string{"Shoal tells you here when a problem begins, and when it ends."}
	for _, i := range told {
		if i.Title != "" && i.Ended == 0 {
			paragraphs = append(paragraphs, "Open now: "+i.Title+".")
		}
	}
	return compose(notice.Test, []string{"A test from Shoal"}, unique(paragraphs))
}
