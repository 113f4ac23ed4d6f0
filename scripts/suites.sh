# The suites of scripts/test, which has the functions plain, sum, check, beside and finish, and lists
# the chosen suites in $suites.
# A suite records its results by sum or check. It returns another status than 0 if it couldn't run its tests.
# shellcheck shell=bash

# --- Checks of the source. Each runs beside the suites that follow, in the time that those leave.

suite_vet() { beside in_turn vet; }
vet() {
  check gofmt formatted
  check vet plain nice -n 19 go vet ./...
  check typescript nice -n 19 npm --prefix ui/web run --silent check
}
formatted() { ! git ls-files '*.go' | grep -v '\.pb\.go$' | xargs gofmt -l | grep .; }

suite_lint() { beside in_turn lint; }
lint() {
  check staticcheck plain nice -n 19 go tool staticcheck ./...
  check golangci-lint plain nice -n 19 scripts/lint
}

suite_compat() { beside in_turn check compat plain nice -n 19 scripts/compat check cross install; }

# in_turn COMMAND... runs one check at a time. Side by side they would compile the same packages.
in_turn() { { flock 9 && "$@"; } 9>"$work/turn"; }

# --- Tests on this machine's kernel

suite_unit() {
  finish # else packages would be compiled twice
  units unit -short
}

# With the slow tests, and with five times as many cases in property tests.
suite_unit-long() { SHOAL_TEST_LONG=1 units unit-long; }

units() { # LABEL [FLAG...]
  # Those that take longest go first, else the last of them runs alone at the end.
  local first='/(runtime/process|gossip|control|fastpath/tc|ingress/nft)$' all
  all=$(go list ./... | grep -v '/integration$') || return
  go test -json -vet=off -race -p 4 -timeout 20m "${@:2}" $(grep -E "$first" <<<"$all") $(grep -Ev "$first" <<<"$all") 2>&1 |
    sum "$1" || failed=1
}

# Three tests at a time: those that share a lab one after the other, and two with labs of their own beside them.
suite_e2e() {
  build_e2e || return
  local own
  own=$(tests_calling 't.Parallel()' | paste -sd'|')
  [[ $suites != *" e2e unit "* ]] || beside compile_units
  beside e2e e2e -test.run "^($own)\$" -test.parallel 2
  e2e e2e -test.skip "^($own)\$" -test.parallel 1
  finish 1
}

# Uses the time in which end-to-end tests wait.
compile_units() { nice -n 19 go list -race -test -export ./... >/dev/null; }

# End-to-end tests that call long. long:2/4 runs the second of four parts.
suite_long() {
  build_e2e || return
  local part=${1:-1/1} tests
  [[ $part =~ ^[1-9]/[1-9]$ ]] || { echo "test: long:$part: name a part like long:2/4" >&2; return 1; }
  tests=$(tests_calling 'long(t)' | awk -v k="${part%/*}" -v n="${part#*/}" '(NR - 1) % n == k - 1' | paste -sd'|')
  SHOAL_TEST_LONG=1 e2e long -test.run "^($tests)\$"
}

# The tests of databases on volumes, with many rounds. data:5 runs five.
suite_data() {
  build_e2e || return
  SHOAL_TEST_LONG=1 SHOAL_DATA_ROUNDS=${1:-${SHOAL_DATA_ROUNDS:-50}} e2e data -test.run '^TestData'
}

# Docker's newest command line, Compose, nerdctl and Traefik's provider, with what Debian has of other clients.
suite_clients() {
  scripts/setup clients && build_e2e && build_docker &&
    plain go build -C integration/clients -o "$PWD/bin/clients/traefik" ./traefik &&
    plain go build -C integration/nerdctl -o "$PWD/bin/clients/nerdctl" github.com/containerd/nerdctl/v2/cmd/nerdctl || return
  # Debian has only Compose 1. Without a newer one, TestCompose is skipped.
  [ -e bin/clients/conda/bin/docker-compose ] || ! command -v micromamba >/dev/null ||
    micromamba create -q -y -p "$PWD/bin/clients/conda" -c conda-forge docker-compose >/dev/null
  PATH=$PWD/bin/clients:$PATH SHOAL_TEST_LONG=1 SHOAL_CLIENTS=$PWD/bin/clients \
    e2e clients -test.run '^Test(DockerCommand|Clients|Compose|Ansible|LikeSwarm|Nerdctl)$'
}

# The command for Windows, under Wine.
suite_windows() {
  scripts/setup windows && build_e2e && GOOS=windows GOARCH=amd64 plain go build -o "$work/shoal.exe" ./cmd/shoal || return
  SHOAL_WINDOWS=$work/shoal.exe e2e windows -test.run '^TestWindows$'
}

# Records anew what a swarm of Debian's dockerd answers: see integration/testdata/swarm. It is no part of "all".
suite_swarm() {
  scripts/setup clients swarm && build_docker || return
  PATH=$PWD/bin/clients:$PATH scripts/with-swarm go test -json -count 1 -timeout 30m -run '^TestLikeSwarm$' ./integration 2>&1 |
    sum swarm || failed=1
}

build_docker() {
  plain go build -C integration/clients -gcflags=github.com/docker/cli/cmd/docker=-lang=go1.26 \
    -o "$PWD/bin/clients/docker" github.com/docker/cli/cmd/docker
}

build_e2e() { make -s bin/race/shoal && go test -c -vet=off -race -o "$work/e2e.test" ./integration; }

e2e() { # LABEL FLAG...
  (cd integration && go tool test2json -p integration -t "$work/e2e.test" -test.v=test2json -test.timeout 3h "${@:2}" 2>&1) |
    sum "$1" || failed=1
}

# tests_calling CALL prints the end-to-end tests that make this call at their top level.
tests_calling() {
  awk -v call=$'\t'"$1" '/^func / { name = $2; sub(/\(.*/, "", name) } $0 == call && name ~ /^Test/ { print name }' integration/*_test.go
}

# --- Tests in QEMU guests, for what this machine's kernel may lack: IPVS, SCTP, WireGuard, NFS and AppArmor.
# A job is DIRECTORY:TESTS[:SUBTESTS[:FLAG]]. TESTS are names, or nothing for all. SUBTESTS is a pattern.

suite_vm() {
  guests vm \
    'integration:TestFirstLight TestPublishedPort' \
    -- \
    'integration:TestEncryptedTraffic' \
    'vip/ipvs:::-test.short' \
    'vip/nft:TestConformance:^traffic$/^sctp' \
    'ingress/nft:TestIngress:^ipvs$' \
    'runtime/volume:TestNFS TestCIFS' \
    'overlay/vxlan:TestEncrypted'
}

suite_vm-long() {
  SHOAL_TEST_LONG=1 guests vm-long \
    'integration:TestIPVSUnderLoad TestAKilledReplicaIsReplaced TestRequests TestEncryptedNetwork TestCanaryIPVS' \
    -- \
    'integration:TestLimits TestContainersInGuest' \
    'vip/ipvs' \
    "ingress/nft:$ingress_tests TestRemoval TestPrivate TestBeside TestAnotherVersion:^ipvs\$" \
    'fastpath/tc:TestOnePortAgain TestResets TestSockets TestReplicaIsGone TestReplicaGoesWhileConnecting:^(busy|at_once|other=1)$'
}
ingress_tests='TestIngress TestSamePort TestBulk TestEnds TestLocalAndHost TestNoBackend'
ingress_tests+=' TestFloatingPorts TestHandover TestEgress'

# The data path on Debian's kernels, over virtio-net: see docs/vms.md. kernels:6.12 runs one kernel.
suite_kernels() {
  local kernel machine minutes=60
  for kernel in ${1:-${KERNELS:-6.1 6.12}}; do
    machine=(--kernel "$kernel" --cables 4 --steady)
    # TestFullConntrack changes a limit of its machine, and so comes last.
    SHOAL_TEST_LONG=1 guests "kernel-$kernel" \
      'integration:TestDefaults' 'integration:TestFastPathChangesOnlySpeed' 'vip/ipvs' 'integration:TestFullConntrack' \
      -- \
      'fastpath/tc' 'overlay/vxlan:TestKernelConforms TestDropsAreCounted TestEncrypted' "ingress/nft:$ingress_tests:^ipvs\$" ||
      return
  done
}

# guests LABEL JOB... -- JOB... runs two guests at the same time. Their tests lack the race detector, whose cost
# would come on top of emulation's.
guests() {
  local label=$1 job first=()
  shift
  scripts/setup vm || return
  for job; do
    job=${job%%:*}
    [ "$job" = -- ] || [ -e "$work/${job//\//-}.guest" ] ||
      plain go test -c -vet=off -o "$work/${job//\//-}.guest" "./$job" || return
  done
  vm/run "${machine[@]}" -- true >/dev/null || return # fetches the kernel once
  while [ "$1" != -- ]; do first+=("$1"); shift; done
  beside guest "$label" "${first[@]}"
  guest "$label" "${@:2}"
  finish 1
}

# guest LABEL JOB... boots one guest, which runs the jobs one after the other.
guest() {
  local label=$1 limit=${minutes:-25} out script='' n=0 job dir tests subtests flag
  shift
  out=$(mktemp -d "$work/guest.XXXXXX")
  for job; do
    IFS=: read -r dir tests subtests flag <<<"$job"
    n=$((n + 1))
    script+=$(printf 'echo; echo vm-job %d; cd %q && %q -test.v=test2json -test.timeout %dm -test.run %q %s; ' $n \
      "$PWD/$dir" "$work/${dir//\//-}.guest" "$limit" "${tests:+^(${tests// /|})\$}${subtests:+/$subtests}" "$flag")
  done
  vm/run "${machine[@]}" --timeout $((60 * limit + 60)) -- env SHOAL_TEST_STRICT=1 SHOAL_TEST_VM=1 SHOAL_BIN="$SHOAL_BIN" \
    SHOAL_TEST_LONG="${SHOAL_TEST_LONG:-}" bash -c "$script" 2>&1 |
    awk -v dir="$out" 'BEGIN { n = 1 } /^vm-job [0-9]+$/ { n = $2; next } { print >(dir "/" n) }'
  n=0
  for job; do
    IFS=: read -r dir tests _ <<<"$job"
    touch "$out/$((++n))" # the guest may have ended before the job
    go tool test2json -t -p "$dir" <"$out/$n" | sum "$label" $tests || failed=1
  done
}

# --- What Shoal is shipped in

suite_package() { scripts/setup package || return; check package scripts/test-package || true; }
suite_compose() { scripts/setup compose || return; check compose scripts/test-compose || true; }
suite_vms() { scripts/setup vm vms || return; check vms scripts/test-vms || true; }

# The manifest, at a real API server, which takes minutes to build.
suite_kubernetes() {
  local module=deploy/kubernetes/test bin=$PWD/bin/kubernetes
  plain go build -C $module -o "$bin/etcd" go.etcd.io/etcd/server/v3 &&
    plain go build -C $module -o "$bin/" k8s.io/kubernetes/cmd/kube-apiserver || return
  SHOAL_KUBERNETES=$bin plain go test -C $module -json -count 1 . 2>&1 | sum kubernetes || failed=1
}
