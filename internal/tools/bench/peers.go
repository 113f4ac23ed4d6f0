package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// comparison is a row of the page's first table. Its figures come from a table of a run.
type comparison struct {
	what, peer string
	run        string
	table      string // how its first line begins
	column     string
	// How the rows of Shoal and its peer begin. If one is "", the run has a ratio to that side, which this table takes.
	ours, theirs string
	less         bool // is better
}

const toDocker = "*direct, to Docker*"

var comparisons = append([]comparison{
	{"one TCP stream", "Docker's overlay", "overlay", "--fast-path auto", oneStream, toDocker, "", false},
	{"one TCP stream, as on Linux 6.12", "Docker's overlay", "overlay", "--fast-path 6.12", oneStream, toDocker, "", false},
	{"one TCP stream, as on Linux 6.1", "Docker's overlay", "overlay", "--fast-path 6.1 ", oneStream, toDocker, "", false},
	{"one TCP stream, with rules", "Docker's overlay", "overlay", "--fast-path auto", oneStream, "with rules", "Docker", false},
	{"new connections", "Docker's overlay", "overlay", "--fast-path auto", newConns, toDocker, "", false},
	{"new connections, as on Linux 6.12", "Docker's overlay", "overlay", "--fast-path 6.12", newConns, toDocker, "", false},
	{"new connections, as on Linux 6.1", "Docker's overlay", "overlay", "--fast-path 6.1 ", newConns, toDocker, "", false},
	{"new connections, with rules", "Docker's overlay", "overlay", "--fast-path auto", newConns, "with rules", "Docker", false},
	{"latency of a small request", "Docker's overlay", "overlay", "--fast-path auto", usualDelay, toDocker, "", true},
	{"latency, with rules", "Docker's overlay", "overlay", "--fast-path auto", usualDelay, "with rules", "Docker", true},
	{"small datagrams", "Docker's overlay", "overlay", "--fast-path auto", smallUDP, toDocker, "", false},
	{"start of a container", "docker run", "containers", "a container", "s", "shoal run -d", "docker run -d", true},
	{"DNS answers of a core", "CoreDNS, hosts", "names", "question", "answers per second of one core",
		"the virtual IP, Shoal", "the virtual IP, CoreDNS, hosts", false},
	{"failover of an address", "keepalived", "failover", "without", "to Shoal", "", "keepalived, `advert_int 1`", true},
	{"failover of an address", "keepalived at 0.1 s", "failover", "without", "to Shoal", "", "keepalived, `advert_int 0.1`", true},
	{"HTTPS requests of a core", "Traefik", "routes", "connections", "to Shoal", "", "HTTP/1.1, kept | Traefik", false},
	{"HTTPS requests of a core", "HAProxy", "routes", "connections", "to Shoal", "", "HTTP/1.1, kept | HAProxy", false},
	{"HTTP/2 requests of a core", "HAProxy", "routes", "connections", "to Shoal", "", "HTTP/2, kept | HAProxy", false},
	{"move of a volume", "tar", "volumes", "2 GB", "s", "`shoal volume move`", "`tar", true},
}, instructionRows()...)

// instructionRows are the comparisons of default settings with a Swarm.
func instructionRows() (rows []comparison) {
	for _, kernel := range []string{"6.1", "6.12"} {
		for _, way := range []string{byVIP, byOwnPort, byOtherPort} {
			for _, op := range [][2]string{{"new", opConnection}, {"kept", opKept}, {"UDP", opUDP}} {
				rows = append(rows, comparison{fmt.Sprintf("%s, %s: instructions on %s", way, op[0], kernel), "Swarm", "swarm",
					"Linux " + kernel + ",", op[1], way + ": Shoal |", "", false})
			}
		}
	}
	return rows
}

// verdict says how many times as good as a peer Shoal is.
type verdict struct {
	what, peer string
	times      float64
}

// verdicts leaves out the comparisons whose peer wasn't measured.
func verdicts(runs map[string]string) (all []verdict) {
	for _, c := range comparisons {
		var times float64
		if c.theirs == "" {
			times = c.cell(runs[c.run], c.ours, 1)
		} else if theirs := c.cell(runs[c.run], c.theirs, 0); theirs > 0 && c.ours == "" {
			times = 1 / theirs
		} else if theirs > 0 {
			times = c.cell(runs[c.run], c.ours, 0) / theirs
		}
		if times <= 0 {
			continue
		}
		if c.less {
			times = 1 / times
		}
		all = append(all, verdict{c.what, c.peer, times})
	}
	return all
}

// cell returns the first number in a row, some cells after the comparison's column, or 0.
func (c comparison) cell(run, row string, after int) float64 {
	cells := func(line string) []string {
		all := strings.Split(strings.ReplaceAll(line, `\|`, ""), "|")
		for i := range all {
			all[i] = strings.TrimSpace(all[i])
		}
		return all
	}
	for table := range strings.SplitSeq(run, "\n\n") {
		lines := strings.Split(table, "\n")
		column := slices.Index(cells(lines[0]), c.column)
		i := slices.IndexFunc(lines, func(l string) bool { return strings.HasPrefix(l, "| "+row) })
		if !strings.HasPrefix(lines[0], "| "+c.table) || column < 0 || i < 0 || column+after >= len(cells(lines[i])) {
			continue
		}
		number, _, _ := strings.Cut(cells(lines[i])[column+after], " ")
		if x, err := strconv.ParseFloat(number, 64); err == nil {
			return x
		}
	}
	return 0
}

func verdictTable(all []verdict) string {
	var t strings.Builder
	t.WriteString("| what | peer | Shoal is so many times as good |\n|---|---|---|\n")
	for _, v := range all {
		fmt.Fprintf(&t, "| %s | %s | %.2f |\n", v.what, v.peer, v.times)
	}
	return t.String()
}
