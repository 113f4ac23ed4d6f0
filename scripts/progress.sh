# Says every 15 seconds what is being done. Each process keeps its line in a file of the directory $SHOAL_PROGRESS, and
# the outermost script prints them. So the lines also come from jobs whose output is held back.
# shellcheck shell=bash

# show_progress starts the printing, unless a calling script has. The script must call end_progress before it ends.
show_progress() {
  [ -z "${SHOAL_PROGRESS:-}" ] || return 0
  SHOAL_PROGRESS=$(mktemp -d) || return
  export SHOAL_PROGRESS
  while sleep 15 >/dev/null 2>&1 && kill -0 $$ 2>/dev/null; do print_progress; done &
  printer=$!
}

print_progress() {
  local file line
  for file in "$SHOAL_PROGRESS"/*; do
    [ -e "/proc/${file##*/}" ] || rm -f "$file" # before another process gets its ID
    read -r line 2>/dev/null <"$file" || continue
    printf '[%d:%02d] %s\n' $((SECONDS / 60)) $((SECONDS % 60)) "$line"
  done
}

end_progress() {
  [ -n "${printer:-}" ] || return 0
  kill "$printer" 2>/dev/null || true
  rm -rf "$SHOAL_PROGRESS"
  unset SHOAL_PROGRESS printer
}

# doing TEXT sets this process's line, until the next call or the end of the process.
doing() { echo "$1" 1<>"$SHOAL_PROGRESS/$BASHPID"; } # it overwrites the first line, so that the file is never empty

# during TEXT COMMAND... shows a line while a command runs.
during() { ( doing "$1"; "${@:2}"; exit ); }
