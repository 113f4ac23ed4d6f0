# Reads scripts/suites.txt, for scripts that run in the top directory.
# shellcheck shell=bash

# rows KIND prints the first line of each suite or set of packages, without its first word.
rows() { sed -n "s/^$1 //p" scripts/suites.txt; }

# lines KIND NAME KEY prints the values of a key, one line for each.
lines() {
  awk -v kind="$1" -v name="$2" -v key="$3" '
    /^[a-z]/ { here = $1 == kind && $2 == name }
    here && /^ / && $1 == key { sub(/^ +[a-z]+ +/, ""); print }' scripts/suites.txt
}

# words KIND NAME KEY prints them as one line.
words() { lines "$@" | paste -sd' '; }

# tier TIER prints its suites.
tier() { rows suite | awk -v tier="$1" '$2 == tier { print $1 }'; }

# parts_of SUITE prints its parts as one line.
parts_of() { rows suite | sed -n "s/^$1:\([^ ]*\).*/\1/p" | paste -sd' '; }

# sets_of SUITE[:PART]... prints the sets of packages that these suites need.
sets_of() { local suite; for suite; do lines suite "${suite%%:*}" needs; lines suite "$suite" needs; done | xargs -rn1 | sort -u; }

# of_sets KEY SET... prints the words of a key in these sets of packages, and in those that they include.
of_sets() {
  local set
  for set in "${@:2}"; do
    lines packages "$set" "$1" | tr ' ' '\n'
    # shellcheck disable=SC2046 # one word for each set
    of_sets "$1" $(lines packages "$set" with)
  done | sort -u
}

# programs_of SET... prints the programs of these sets of packages.
programs_of() { of_sets debian "$@" | sed 's/.*://' | tr , '\n' | grep -v ^/ | sort -u; }

# topic_of FILE prints the part of the suite long that a file of integration belongs to.
topic_of() {
  local name=${1##*/}
  awk -v name="${name%_test.go}" '$1 == "suite" { suite = $2 }
    $1 == "files" { for (i = 2; i <= NF; i++) if ($i == name) topic = substr(suite, 6) }
    END { print topic ? topic : "other" }' scripts/suites.txt
}
