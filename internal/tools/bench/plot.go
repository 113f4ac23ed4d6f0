package main

import (
	"fmt"
	"html"
	"math"
	"strings"
)

// plotPath is relative to the page.
const plotPath = "../pictures/peers.svg"

// plot draws a bar for each verdict, as SVG. The scale is logarithmic, so that half and double are equally long.
func plot(all []verdict) string {
	const width, row, top, even, doubling = 960, 24, 30, 690, 80
	x := func(times float64) float64 { return even + doubling*math.Log2(min(max(times, 0.25), 8)) }
	bottom := top + row*len(all)
	var s strings.Builder
	fmt.Fprintf(&s, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" font-family="sans-serif" font-size="13">`+"\n", width, bottom+10)
	s.WriteString(`<rect width="100%" height="100%" fill="white"/>` + "\n")
	for _, times := range []float64{0.25, 0.5, 1, 2, 4, 8} {
		fmt.Fprintf(&s, `<path d="M%.0f %dV%d" stroke="#ccc"/><text x="%.0[1]f" y="%[4]d" text-anchor="middle">%[5]g×</text>`+"\n",
			x(times), top-4, bottom, top-10, times)
	}
	for i, v := range all {
		y, colour := top+row*i, "#0072b2"
		if v.times < 1 {
			colour = "#d55e00"
		}
		fmt.Fprintf(&s, `<text x="%.0f" y="%d" text-anchor="end">%s</text>`, x(0.25)-10, y+16, html.EscapeString(strings.ReplaceAll(v.what, "`", "")+", to "+v.peer))
		fmt.Fprintf(&s, `<path d="M%d %dH%.0f" stroke="%s" stroke-width="16"/>`+"\n", even, y+row/2, x(v.times), colour)
	}
	return s.String() + "</svg>\n"
}
