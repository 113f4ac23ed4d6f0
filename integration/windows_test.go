package integration

import (
	"os"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/lab"
)

// startWine makes a Windows in the laptop's home. Go needs ProcessPrng, which Wine has only since 8.15.
const startWine = `set -e
echo 'EXPORTS ProcessPrng=advapi32.SystemFunction036' > prng.def
x86_64-w64-mingw32-as -o empty.o /dev/null
x86_64-w64-mingw32-ld --shared -e 0 -o prng.dll empty.o prng.def
mkdir .wine && wineserver -p >/dev/null 2>&1 && wineboot -i >/dev/null 2>&1
dll=.wine/drive_c/windows/system32/bcryptprimitives.dll
[ -e $dll ] || cp prng.dll $dll
mkdir -p dir/sub && echo typed > dir/sub/file`

// TestWindows runs the build for Windows under Wine. SHOAL_WINDOWS names the program.
func TestWindows(t *testing.T) {
	exe := os.Getenv("SHOAL_WINDOWS")
	if exe == "" {
		t.Skip("needs Wine, and a build for Windows: run make test-windows")
	}
	s := own(t, "win", lab.Options{Nodes: 1, Containers: true})
	s.loadBox("node1")
	l := s.laptop()
	l.install(exe, "shoal.exe")
	defer func() { _, _ = l.shell("wineserver -k; wineserver -w") }() // it may not have started
	if out, err := l.shell(startWine); err != nil {
		t.Fatalf("%v: %s: run scripts/setup windows", err, out)
	}
	const shoal = "env WINEDEBUG=-all wine shoal.exe "
	l.shows("windows/amd64", shoal+"version")
	l.refuses("shoal context add", shoal+"svc ls")
	l.must(shoal+"context add prod %s", s.ok("node1", "shoal user create -q ada --role admin"))
	const facts = "info -f '{{.OperatingSystem}} {{.KernelVersion}} {{.MemTotal}}'"
	l.shows(s.ok("node1", "shoal "+facts), shoal+facts)

	// Paths of the laptop have backslashes, and those of nodes and tasks have none.
	l.file("shop.yml", `include: ['dir\more.yml']`+"\r\n")
	l.file("dir/more.yml", strings.ReplaceAll(`services:
  web: {image: 'box:1', volumes: ['/etc:/host:ro'], secrets: [key], stop_grace_period: 1s}
secrets:
  key: {file: .\sub\file}
`, "\n", "\r\n"))
	l.must(shoal + "stack deploy -c shop.yml shop")
	l.must(shoal + `cp dir\sub\file shop_web.1:/renamed`)
	l.must(shoal + `cp dir\. shop_web.1:/all`)
	l.must(shoal + "exec shop_web.1 busybox ls /host/passwd /run/secrets/key /renamed /all/sub/file")
	l.must(shoal + `cp shop_web.1:/all dir\back`)
	l.shows("typed", "cat dir/back/sub/file")
	l.must(shoal + `image save -o dir\box.tar box:1`)
	l.shows("Loaded image: box:1", shoal+`image load -i dir\box.tar`)
	l.must(shoal + `snapshot save dir\cluster.snap`)

	l.stream("Forwarding", shoal+"port-forward shop_web 8080:80")
	l.shows("shop-web-1", "curl -sS http://127.0.0.1:8080/")
}
