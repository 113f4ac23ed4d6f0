# How Shoal is compiled. The Makefile and all scripts take their flags from here, so that Go compiles each package once.
# shellcheck shell=bash

# With -trimpath, a clone in another folder reuses the compiled packages. No binary keeps its DWARF, so none is made.
if command -v go >/dev/null && [[ ${GOFLAGS:-} != *-gcflags=all=-dwarf=false* ]]; then
  GOFLAGS="$(go env GOFLAGS) -trimpath -gcflags=all=-dwarf=false"
  export GOFLAGS
fi

# plain COMMAND... runs a command without cgo, which only the race detector needs.
plain() { CGO_ENABLED=0 "$@"; }

# roomy COMMAND... gives the compiler and the linker more memory, which makes them faster. Tests must not inherit that.
roomy() { GOGC=400 "$@"; }
