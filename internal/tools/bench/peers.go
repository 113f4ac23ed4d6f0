package main

import (
	"slices"
	"strconv"
	"strings"
)

// comparison is a bar of the page's picture. Its figures come from a table of a run.
type comparison struct {
	what, peer string
	run        string
	table      string // how its first line begins
	column     string
	// How the rows of Shoal and its peer begin. If one is "", the run has a ratio to that side, which the bar takes.
	ours, theirs string
	less         bool // is better
}

var comparisons = slices.Concat(defaultComparisons(), appComparisons(), streamComparisons(), overlayRows(), []comparison{
	{"start of a container", "docker run", "containers", "a container", "s", "shoal run -d", "docker run -d", true},
	{"DNS answers of a core", "CoreDNS, hosts", "names", "query", "answers per second of one core",
		"the virtual IP, Shoal", "the virtual IP, CoreDNS, hosts", false},
	{"failover of an address", "keepalived", "failover", "without", "to Shoal", "", "keepalived, `advert_int 1`", true},
	{"failover of an address", "keepalived at 0.1 s", "failover", "without", "to Shoal", "", "keepalived, `advert_int 0.1`", true},
	{"HTTPS requests of a core", "Traefik", "routes", "connections", "to Shoal", "", "HTTP/1.1, open | Traefik", false},
	{"HTTPS requests of a core", "HAProxy", "routes", "connections", "to Shoal", "", "HTTP/1.1, open | HAProxy", false},
	{"HTTP/2 requests of a core", "HAProxy", "routes", "connections", "to Shoal", "", "HTTP/2, open | HAProxy", false},
	{"move of a volume", "tar", "volumes", "2 GB", "s", "`shoal volume move`", "`tar", true},
}, instructionRows())

// mainLoads are the applications in the picture.
var mainLoads = []string{rowSmallAnswers, rowLargeAnswers, rowRedis, rowPgbench}

func withoutUnit(row string) string { return row[:strings.LastIndex(row, ",")] }

// defaultComparisons are those of a default cluster, which encrypts, on the oldest kernel.
func defaultComparisons() (rows []comparison) {
	const kernel, prefix = "Linux 6.1, ", "the default: "
	for _, row := range append([]string{oneStream}, mainLoads...) {
		rows = append(rows, comparison{prefix + withoutUnit(row), wayIPsec, "vm-apps", kernel + titleApps, headOf(wayDefault, wayIPsec), row, "", false})
	}
	for _, operation := range []string{opConnection, opKept} {
		rows = append(rows, comparison{prefix + operation + ", virtual IP", wayOpen, "vm-apps", kernel + titleCounts, operation,
			countRow(byVIP, wayDefault), countRow(byVIP, wayOpen), true})
	}
	return append(rows, comparison{"the mesh: " + withoutUnit(oneStream), wayWireGuard, "vm-apps", kernel + titleStreams, "ratio",
		headOf(wayMesh, wayWireGuard), "", false})
}

// appComparisons are those of applications without encryption.
func appComparisons() (rows []comparison) {
	for _, row := range mainLoads {
		rows = append(rows, comparison{"unencrypted: " + withoutUnit(row), "Docker's overlay", "apps", titlePlain, headOf(wayShoal, wayDocker), row, "", false})
	}
	return rows
}

// streamComparisons are those of busy connections, on cards that offload no tunnels.
func streamComparisons() []comparison {
	const own = "the nodes' own"
	rows := []comparison{
		{headStream, own, "overlay", toOwn, settingOf("auto"), rowStream, "", false},
		{"a download through a port at another node", wayRouted, "overlay", toOwn, settingOf("auto"), rowDownload, "", false},
		{headStream + ", without plain TCP", "Docker's overlay", "overlay", toOwn, settingOf("auto"), rowClosed, "", false},
	}
	for _, version := range []string{"6.1", "6.12"} {
		for _, column := range []string{virtioSplit, virtioWhole} {
			kind, _, _ := strings.Cut(column, ",")
			what, table := "virtio-net, Linux "+version+": a stream, "+kind, "Linux "+version+","
			rows = append(rows, comparison{what, own, "virtio", table, column, "Shoal", "the nodes", false},
				comparison{what, "Docker's overlay", "virtio", table, column, "Shoal", wayDocker, false})
		}
	}
	return rows
}

// overlayRows are the comparisons with Docker's overlay.
func overlayRows() (rows []comparison) {
	add := func(setting string, heads ...string) {
		for _, head := range heads {
			rows = append(rows, comparison{setting + ": " + head, "Docker's overlay", "overlay", toDocker, head, setting + " |", "", false})
		}
	}
	for _, setting := range []string{settingOf("auto"), settingOf("6.1")} {
		add(setting, headStream, headConnections, headLatency, headDatagrams)
		add(setting+", "+wayRuled, headStream, headConnections, headLatency)
	}
	add(settingOf("off"), headStream, headConnections, headLatency)
	return rows
}

// instructionRows are the comparisons with a Swarm on the oldest kernel, for new connections, which gain least.
func instructionRows() (rows []comparison) {
	for _, way := range []string{byVIP, byOtherPort} {
		for _, rules := range []string{"", " " + wayRuled} {
			rows = append(rows, comparison{"Linux 6.1" + rules + ": instructions, " + way, "Swarm", "swarm",
				"Linux 6.1,", opConnection, way + ": Shoal" + rules + " |", way + ": Swarm", true})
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
			times = c.cell(runs[c.run], c.ours)
		} else if theirs := c.cell(runs[c.run], c.theirs); theirs > 0 && c.ours == "" {
			times = 1 / theirs
		} else if theirs > 0 {
			times = c.cell(runs[c.run], c.ours) / theirs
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

// cell returns the first number in a row in the comparison's column, or 0.
func (c comparison) cell(run, row string) float64 {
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
		if !strings.HasPrefix(lines[0], "| "+c.table) || column < 0 || i < 0 || column >= len(cells(lines[i])) {
			continue
		}
		number, _, _ := strings.Cut(cells(lines[i])[column], " ")
		if x, err := strconv.ParseFloat(number, 64); err == nil {
			return x
		}
	}
	return 0
}
