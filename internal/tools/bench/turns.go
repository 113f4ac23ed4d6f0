package main

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// probe takes one sample of a way, with a figure for each of its columns.
type probe struct {
	columns []string
	take    func(way) ([]float64, error)
}

// samples are the figures of each round, by column and by the name of the way.
type samples map[string]map[string][]float64

func (s samples) add(column, way string, figure float64) {
	if s[column] == nil {
		s[column] = map[string][]float64{}
	}
	s[column][way] = append(s[column][way], figure)
}

// round takes one sample of each way with each probe. No way is always first.
func (s samples) round(n int, ways []way, probes ...probe) error {
	for _, p := range probes {
		for i := range ways {
			w := ways[(n+i)%len(ways)]
			figures, err := p.take(w)
			if err != nil {
				return fmt.Errorf("%s, %s: %w", w.name, p.columns[0], err)
			}
			say("round %d: %s, %s: %.5g", n+1, p.columns[0], w.name, figures[0])
			for j, c := range p.columns {
				s.add(c, w.name, figures[j])
			}
			time.Sleep(50 * time.Millisecond) // others' turn
		}
	}
	return nil
}

// table has each way's medians with their ratios to the first way.
func (s samples) table(title string, ways []way, columns ...string) string {
	var t strings.Builder
	fmt.Fprintf(&t, "| %s | %s | ratio |\n|---|%s\n", title, strings.Join(columns, " | ratio | "), strings.Repeat("---|---|", len(columns)))
	for _, w := range ways {
		fmt.Fprintf(&t, "| %s |", w.name)
		for _, c := range columns {
			to := ""
			if w != ways[0] {
				to = ratio(s[c][w.name], s[c][ways[0].name])
			}
			fmt.Fprintf(&t, " %s | %s |", digits(median(s[c][w.name])), to)
		}
		t.WriteString("\n")
	}
	return t.String()
}

// digits writes a figure with three digits, and a large one whole.
func digits(x float64) string {
	if x >= 100 {
		return fmt.Sprintf("%.0f", x)
	}
	return fmt.Sprintf("%.3g", x)
}

// ratio is the median of the rounds' ratios, with the range of the middle half.
func ratio(xs, ys []float64) string {
	rs := make([]float64, len(xs))
	for i := range xs {
		rs[i] = xs[i] / ys[i]
	}
	if len(rs) == 1 {
		return fmt.Sprintf("%.2f", rs[0])
	}
	slices.Sort(rs)
	return fmt.Sprintf("%.2f (%.2f to %.2f)", median(rs), rs[len(rs)/4], rs[len(rs)-1-len(rs)/4])
}

// headOf is the head of a column of ratios.
func headOf(way, to string) string { return way + " ÷ " + to }

// printRatios prints a table with the figures of one way, and the ratios of some pairs of ways.
func (s samples) printRatios(title string, rows []string, base string, pairs ...[2]string) {
	fmt.Printf("| %s | %s |", title, base)
	for _, p := range pairs {
		fmt.Printf(" %s |", headOf(p[0], p[1]))
	}
	fmt.Printf("\n|%s\n", strings.Repeat("---|", 2+len(pairs)))
	for _, row := range rows {
		fmt.Printf("| %s | %s |", row, digits(median(s[row][base])))
		for _, p := range pairs {
			fmt.Printf(" %s |", ratio(s[row][p[0]], s[row][p[1]]))
		}
		fmt.Println()
	}
	fmt.Println()
}
