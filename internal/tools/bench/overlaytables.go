package main

import (
	"cmp"
	"fmt"
	"strings"
)

// The first cells of the tables, and the other headings of that beside Docker.
const (
	toOwn    = "streams, times as fast"
	toPlain  = "times as good as without the feature"
	toDocker = "times as good as Docker's overlay"

	headStream      = "one TCP stream"
	headConnections = "new connections"
	headLatency     = "latency"
	headDatagrams   = "small datagrams"
)

var overlayColumns = []struct{ head, column, unit string }{
	{headStream, oneStream, " Gbit/s"}, {"8 TCP streams", manyStreams, " Gbit/s"}, {headConnections, newConns, "/s"},
	{headLatency, usualDelay, " µs"}, {headDatagrams, smallUDP, "/s"},
}

// settingOf names a value of --fast-path in tables.
func settingOf(path string) string {
	names := map[string]string{"auto": "newest kernel", "6.1": "as on Linux 6.1", "6.12": "as on Linux 6.12",
		"veth": "cards that offload tunnels"}
	return cmp.Or(names[path], "`--fast-path "+path+"`")
}

// times says how many times as good as another a way is.
func (s samples) times(column, way, other string) string {
	if column == usualDelay {
		way, other = other, way
	}
	return ratio(s[column][way], s[column][other])
}

// besideDocker is the table of all labs' traffic between tasks.
func besideDocker(labs []measured) string {
	var t strings.Builder
	row := func(name string, cell func(column, head, unit string) string) {
		t.WriteString("| " + name + " |")
		for _, c := range overlayColumns {
			t.WriteString(" " + cell(c.column, c.head, c.unit) + " |")
		}
		t.WriteString("\n")
	}
	compared := func(name string, m measured, way string) {
		row(name, func(column, _, _ string) string { return m.times(column, way, wayDocker) })
	}
	row(toDocker, func(_, head, _ string) string { return head })
	t.WriteString("|---|" + strings.Repeat("---|", len(overlayColumns)) + "\n")
	for _, m := range labs {
		if compared(settingOf(m.path), m, wayDirect); m.whole() {
			compared(settingOf(m.path)+", "+wayRuled, m, wayRuled)
		}
	}
	compared("*"+wayUnderlay+"*", labs[0], wayUnderlay)
	compared("*"+wayVXLAN+"*", labs[0], wayVXLAN)
	row("*Docker itself*", func(column, _, unit string) string { return digits(median(labs[0].samples[column][wayDocker])) + unit })
	return t.String()
}

// ratioRow compares two ways in a column.
type ratioRow struct{ name, column, way, plain string }

// Rows of the table of streams.
const (
	rowStream   = headStream + ", to the nodes' own"
	rowDownload = "a download through a port at another node, to " + wayRouted
	rowClosed   = "with the port of plain TCP closed: " + headStream + ", to Docker"
)

var streamRows = []ratioRow{
	{rowStream, oneStream, wayDirect, wayUnderlay},
	{"8 TCP streams, to the nodes' own", manyStreams, wayDirect, wayUnderlay},
	{"Docker's stream, to the nodes' own", oneStream, wayDocker, wayUnderlay},
	{rowDownload, download, wayOther, wayRouted},
	{rowClosed, closedStream, wayDirect, wayDocker},
}

// priceRows tell what features cost.
var priceRows = []ratioRow{
	{"network policy: " + headStream, oneStream, wayRuled, wayDirect},
	{"network policy: " + headLatency, usualDelay, wayRuled, wayDirect},
	{"network policy: " + headConnections, newConns, wayRuled, wayDirect},
	{"the virtual IP, to the task's address", newConns, wayVIP, wayDirect},
	{"IPv6, to IPv4", newConns, wayIPv6, wayDirect},
	{"a port at another node, to " + wayRouted, newConns, wayOther, wayRouted},
	{"a floating address, to host mode", newConns, wayFloating, wayHolder},
}

// ratios is a table with a column for each lab that has all ways.
func ratios(title string, rows []ratioRow, labs []measured) string {
	lines := [][]string{{title}, {"---"}}
	for _, r := range rows {
		lines = append(lines, []string{r.name})
	}
	for _, m := range labs {
		if !m.whole() {
			continue
		}
		lines[0], lines[1] = append(lines[0], settingOf(m.path)), append(lines[1], "---")
		for i, r := range rows {
			lines[2+i] = append(lines[2+i], m.times(r.column, r.way, r.plain))
		}
	}
	var t strings.Builder
	for _, cells := range lines {
		fmt.Fprintf(&t, "| %s |\n", strings.Join(cells, " | "))
	}
	return t.String()
}
