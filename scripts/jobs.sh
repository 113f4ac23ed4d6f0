# Runs commands side by side, and builds Shoal. The script provides the directory $work, and calls stop when it ends.
# shellcheck shell=bash
. scripts/go.sh
. scripts/progress.sh
failed=0 running=()

# beside COMMAND... runs a command in the background, until "finish" waits for it and prints its output.
beside() {
  set -m # gives it a process group, which "stop" can end
  ( set +m; running=(); trap stop EXIT; exec >"$work/$BASHPID.out" 2>&1; "$@" && [ $failed = 0 ] ) </dev/null &
  set +m
  running+=($!)
}

# finish [N] waits for the last N commands of "beside", or for all.
finish() {
  local n=${1:-${#running[@]}}
  for ((; n > 0; n--)); do
    wait "${running[-1]}" || failed=1
    cat "$work/${running[-1]}.out"
    unset 'running[-1]'
  done
}

stop() { local pid; for pid in "${running[@]}"; do kill -- "-$pid" 2>/dev/null; done; }

# compiling WHAT COMMAND... runs a command that compiles. Its progress counts the packages, of which $most may be known.
compiling() { { GOFLAGS="$GOFLAGS -v" roomy "${@:2}" 2>&1 >&3 | count_packages "$1" >&2; } 3>&1; }
count_packages() {
  local line modules=0 packages=0
  doing "compiling $1"
  while IFS= read -r line; do case $line in
    'go: downloading '*) doing "downloading for $1: module $((++modules)), ${line#go: downloading }";;
    '' | *[[:space:]:]*) echo "$line";;
    *) doing "compiling $1: package $((++packages))${most:+ of at most $most}, ${line#github.com/shoalnet/shoal/}";;
  esac; done
}

# build does what "make build" does. The tools need little but Go's own packages, so they compile during the download.
build() {
  beside compiling bin/shoal plain sh -c 'go list -deps ./cmd/shoal >"$0"' "$work/packages"
  compiling "the demo's tools" make -s bin/whoami bin/load || return
  finish 1
  [ $failed = 0 ] || { echo "build: can't get Go's modules: check the network, and 'go env GOPROXY'" >&2; return 1; }
  most=$(wc -l <"$work/packages") compiling bin/shoal make -s bin/shoal
}
