# The suites of scripts/test, which defines the functions that run commands and record their results.
# A suite records its results by tests or check. It returns another status than 0 if it couldn't run its tests.
# shellcheck shell=bash

# "make check": the scenarios, and the tests of the packages that scripts/changed chooses.
suite_check() {
  local tree own packages
  tree=$(scripts/changed --tree) && own=$(scripts/changed --own) && packages=$(scripts/changed) || return
  beside suite_scenarios
  check gofmt formatted
  # shellcheck disable=SC2086 # one word for each package
  [ -z "$own" ] || beside check vet plain go vet $own
  if [ -n "$packages" ]; then
    without=$(unit_packages | grep -vxF -e "$packages") plain units unit -short
  else
    echo "test: no file has changed, so no unit test runs: 'make test-unit' runs them all"
  fi
  passes=$tree
}

# "make test". It compiles in one way only. End-to-end tests mostly wait, so the other suites run beside them.
# CI adds the other parts, e2e:own and vm:rest.
suite_short() {
  passes=$(scripts/changed --tree)
  scripts/setup vm || return
  beside beside_e2e
  in_turn build_e2e && suite_e2e shared && finish
}
beside_e2e() {
  in_turn true # waits for build_e2e, whose packages the others reuse
  beside suite_vm ipvs # a guest is one long job for one core, so it must not come last
  suite_scenarios
  renice -n 5 -p $BASHPID >/dev/null
  suite_unit || check unit false
  finish
}

# --- Checks of the source. Each runs beside the suites that follow, in the time that those leave.

suite_vet() { beside in_turn vet; }
vet() {
  check gofmt formatted
  check vet plain nice -n 19 go vet ./...
  check typescript nice -n 19 npm --prefix ui/web run --silent check
}
formatted() { ! grep . <(git ls-files -co --exclude-standard '*.go' ':!*.pb.go' | xargs gofmt -l); }

suite_lint() { beside in_turn lint; }
lint() {
  check staticcheck plain nice -n 19 go tool staticcheck ./...
  check golangci-lint plain nice -n 19 scripts/lint
}

suite_compat() { beside in_turn check compat plain nice -n 19 scripts/compat check meaning cross install; }

# in_turn COMMAND... runs one command at a time. Side by side they would compile the same packages.
in_turn() { { flock 9 && "$@"; } 9>"$work/turn"; }

# --- Tests with agents in the test's process. Go's cache doesn't see the shoal that they start.

suite_scenarios() { plain uncached tests scenarios go_test "$(go list ./integration/... | grep -E '/(scenarios|days)$')" .; }

# New days and the known failures. Here the scenarios' agents also have the race detector.
suite_days() {
  local names='TestNewDays TestDaysInLab TestKnownFailures'
  want=$names slow plain tests days go_test ./integration/days "${names// /|}" -timeout 3h
  uncached tests days go_test ./integration/scenarios . -race -parallel 4
}

# --- Tests on this machine's kernel

suite_unit() { plain compile compile_units && plain units unit -short; }

# The short tests with the race detector, and the labs whose agents have it. It would only slow down packages without
# goroutines and locks, those that only compute, and the tests that read the manual. They have it in unit-long.
suite_race() {
  local sequential names
  sequential=$(unit_packages | while read -r dir; do
    [[ ! $dir =~ ^\./(control/state|spec|stack|cmd/shoal)$ ]] && grep -qE '^\s+go |\.Go\(|"sync' "$dir"/*.go || echo "$dir"
  done)
  names=$(grep -ohE '^func Test\w+ForRaces' integration/*_test.go | cut -c6-)
  compile make -s bin/race/shoal && build_e2e && without=$sequential compile compile_units -race || return
  want=$(xargs <<<"$names") SHOAL_RACE=$SHOAL_BIN/race/shoal beside e2e race "^($(paste -sd'|' <<<"$names"))\$"
  without=$sequential units race -race -short
  finish 1
}

# The tests that build older versions, but for those that also call long.
suite_upgrade() {
  local dir names
  build_e2e || return
  for dir in control/state integration; do
    names=$(tests_calling 'versionstest.Need(t)' "$dir"/*_test.go | paste -sd' ')
    case $dir in
      integration) want=$names e2e upgrade "^(${names// /|})\$" -test.parallel 2;;
      *) want=$names plain uncached tests upgrade go_test "./$dir" "^(${names// /|})\$";;
    esac
  done
}

# The releases' own scenarios and days against today's code, and days that span an upgrade.
suite_behaviour() {
  local packages names='TestReleasedScenarios TestReleasedDays TestSpanningDays TestUpgradeChoices'
  packages=$(go list ./integration/... | grep -E '/(scenarios|days)$')
  finish # the labs' nodes would be too slow beside a linter
  want=$names SHOAL_TEST_RELEASES=1 plain uncached tests behaviour go_test "$packages" "^(${names// /|})\$" -p 1 -timeout 3h
}

# With the slow tests, and with five times as many cases in property tests.
suite_unit-long() {
  compile compile_units -race || return
  slow units unit-long -race -timeout 45m -skip '^TestBrowser$' || return
  large_page
}

# The web UI of a large cluster runs alone, because its browser has time limits. The race detector makes a list of
# 50,000 tasks too slow for them, so it gets 10,000.
large_page() {
  want=TestBrowser uncached tests unit-long go_test ./ui '^TestBrowser$' -race
  want=TestBrowser slow plain tests unit-long go_test ./ui '^TestBrowser$'
}

units() { # LABEL [FLAG...]
  # Those that wait longest go first, else the last of them runs alone at the end.
  local first='^\./(client|control|control/state|fastpath/tc|(ingress|vip)/nft|overlay/vxlan|runtime/process|ui'
  first+='|agent|agent/internal/runner|dataplane|dns|gossip|internal/feature/routes/server)$'
  local all blind
  # Go's cache doesn't see what a test learns from the go command or from git, so these packages always run.
  blind=$(unit_packages | while read -r dir; do
    ! grep -qE '"(go|git)", |x/tools/go/packages"' "$dir"/*.go || echo "$dir"
  done)
  all=$(unit_packages | grep -vxF -e "$blind")
  [ -z "$blind" ] || beside uncached tests "$1" go_test "$blind" . -p 1 "${@:2}"
  [ -z "$all" ] || tests "$1" go_test "$(grep -E "$first" <<<"$all"; grep -Ev "$first" <<<"$all")" . -p 4 "${@:2}"
  [ -z "$blind" ] || finish 1
}

# unit_packages prints the packages with unit tests, except those in $without.
unit_packages() {
  go list -f '{{if or .TestGoFiles .XTestGoFiles}}.{{slice .ImportPath (len .Module.Path)}}{{end}}' ./... |
    grep -Evx '\./integration(/scenarios|/days)?' | grep -vxF -e "${without:-}"
}

compile_units() { go list "$@" -test -export $(unit_packages) >/dev/null; }

go_test() { go test -json -vet=off -timeout 20m -run "$2" "${@:3}" $1; } # PACKAGES PATTERN [FLAG...]

# Each fuzz target tries new inputs. fuzz:10m gives each ten minutes, and fuzz:500x gives it 500 inputs.
suite_fuzz() { slow plain fuzz "${1:-10000x}"; }
fuzz() {
  local target
  for target in $(git grep --untracked -oE '^func Fuzz\w+' '*_test.go' | sed 's/func //'); do
    want=${target#*:} tests fuzz go_fuzz "./${target%/*}" "^${target#*:}\$" "$1"
  done
}
go_fuzz() { GODEBUG=fuzzseed=$SHOAL_SEED go_test "$1" "$2" -fuzz "$2" -fuzztime "$3" -fuzzminimizetime 100x; }

# Plants faults in the data plane, the mesh and the rights: see scripts/mutants.
suite_mutants() { finish; SHOAL_SEED=$seed check mutants scripts/mutants; }

# e2e:shared runs the tests that share one lab, one after the other. e2e:own runs those with labs of their own, three at a time.
suite_e2e() {
  build_e2e || return
  local part shared parallel
  shared=$(tests_calling 's := shared(t)' integration/*_test.go | paste -sd'|')
  parallel=$(tests_calling 't.Parallel()' integration/*_test.go | paste -sd'|')
  for part in ${1:-shared own}; do case $part in
    shared) e2e e2e "^($shared)\$" -test.short -test.parallel 1;;
    own)
      beside e2e e2e "^($parallel)\$" -test.short -test.parallel 2
      e2e e2e . -test.short -test.skip "^($shared|$parallel)\$" -test.parallel 1
      finish 1;;
    *) echo "test: unknown part e2e:$part: use shared or own" >&2; return 1;;
  esac; done
}

# The files of integration, by the topic of their long tests. The topic "other" has all other files.
declare -A topics=(
  [addresses]='bird egress holder'
  [attached]='cni engine engineprune podman'
  [containers]='backup container examples image inside isolation outlive ownnet registry volume volumemove'
  [data]='data datamembers dataunpinned stableclusters'
  [docker]='differential docker dockernode dockerstacks dockerterminal'
  [faults]='calm chaos files large names quiet readdress service'
  [network]='attack causes compare encrypted encryptlater fastpath firewalladvice flood multicast offload outside plaintcp scenes sceneupgrade sockets stable'
  [routes]='canary proxy routecerts routeorders'
  [door]='door login'
  [mesh]='distance mesh meshcopy meshguest meshhome meshupgrade power'
  [nat]='meshchaos'
)

# topic_of FILE prints the topic of a file of integration.
topic_of() {
  local topic name=${1##*/}
  for topic in "${!topics[@]}"; do
    [[ " ${topics[$topic]} " != *" ${name%_test.go} "* ]] || { echo "$topic"; return; }
  done
  echo other
}

# End-to-end tests that call long. long:routes runs one topic, and long:2/4 the second of four parts.
suite_long() {
  local part=${1:-1/1} names file
  if [[ $part =~ ^[1-9]/[1-9]$ ]]; then
    names=$(tests_calling 'long(t)' integration/*_test.go | awk -v k="${part%/*}" -v n="${part#*/}" '(NR - 1) % n == k - 1')
  else
    names=$(for file in integration/*_test.go; do [ "$(topic_of "$file")" != "$part" ] || tests_calling 'long(t)' "$file"; done)
  fi
  [ -n "$names" ] || { echo "test: long:$part has no tests: name a part like 2/4, or one of ${!topics[*]} other" >&2; return 1; }
  build_e2e && slow e2e long "^($(paste -sd'|' <<<"$names"))\$"
}

# The tests of databases on volumes, with many rounds. data:5 runs five.
suite_data() { build_e2e && SHOAL_DATA_ROUNDS=${1:-${SHOAL_DATA_ROUNDS:-50}} slow e2e data '^TestData'; }

# Docker's newest command line, Compose, nerdctl and Traefik's provider, with what Debian has of other clients.
suite_clients() {
  scripts/setup clients && build_e2e && build_docker &&
    plain compile go build -C integration/clients -o "$PWD/bin/clients/traefik" ./traefik &&
    plain compile go build -C integration/nerdctl -o "$PWD/bin/clients/nerdctl" github.com/containerd/nerdctl/v2/cmd/nerdctl || return
  # Debian has only Compose 1. Without a newer one, TestCompose is skipped.
  [ -e bin/clients/conda/bin/docker-compose ] || ! command -v micromamba >/dev/null ||
    micromamba create -q -y -p "$PWD/bin/clients/conda" -c conda-forge docker-compose >/dev/null
  PATH=$PWD/bin/clients:$PATH SHOAL_CLIENTS=$PWD/bin/clients \
    slow e2e clients '^Test(DockerCommand|Clients|Compose|Ansible|LikeSwarm|Nerdctl)$'
}

# The command for Windows, under Wine.
suite_windows() {
  scripts/setup windows && build_e2e && GOOS=windows GOARCH=amd64 plain compile go build -o "$work/shoal.exe" ./cmd/shoal || return
  SHOAL_WINDOWS=$work/shoal.exe e2e windows '^TestWindows$'
}

# Records anew what a swarm of Debian's dockerd answers: see integration/testdata/swarm. It is no part of "all".
suite_swarm() {
  scripts/setup clients swarm && build_docker || return
  PATH=$PWD/bin/clients:$PATH scripts/with-swarm go test -json -count 1 -timeout 30m -run '^TestLikeSwarm$' ./integration 2>&1 |
    record -label swarm || failed=1
}

build_docker() {
  plain compile go build -C integration/clients -gcflags=github.com/docker/cli/cmd/docker=-lang=go1.26 \
    -o "$PWD/bin/clients/docker" github.com/docker/cli/cmd/docker
}

build_e2e() {
  [ -e "$work/e2e.test" ] || plain compile go test -c -vet=off -ldflags=-w -o "$work/e2e.test" ./integration
}

e2e() { tests "$1" e2e_test ./integration "${@:2}"; } # LABEL PATTERN [FLAG...]
e2e_test() {
  (cd "$1" && go tool test2json -p integration -t "$work/e2e.test" -test.v=test2json -test.timeout 3h -test.run "${@:2}")
}

# tests_calling CALL FILE... prints the tests that make this call at their top level.
tests_calling() {
  awk -v call=$'\t'"$1" '/^func / { name = $2; sub(/\(.*/, "", name) } $0 == call && name ~ /^Test/ { print name }' "${@:2}"
}

# --- Tests in QEMU guests, for what this machine's kernel may lack: IPVS, SCTP, its own WireGuard, NFS and AppArmor.
# A job is DIRECTORY:TESTS[:SUBTESTS]. TESTS are names, a pattern with [], or nothing for all. SUBTESTS is a pattern.

# vm:ipvs runs a cluster with IPVS, and vm:rest what needs the other modules.
suite_vm() {
  local ipvs='integration:TestFirstLight TestPublishedPort TestPortsAtTheGateway'
  local rest=('integration:TestEncryptedTraffic' 'vip/nft:TestConformance:^traffic$/^sctp' 'runtime/volume:TestNFS TestCIFS')
  case ${1:-} in
    '') guests vm "$ipvs" -- "${rest[@]}";;
    ipvs) guests vm "$ipvs" --;;
    rest) guests vm "${rest[0]}" -- "${rest[@]:1}";;
    *) echo "test: unknown part vm:$1: use ipvs or rest" >&2; false;;
  esac
}

# What production.md advises, on IPVS, and the scenes of both data paths. CI runs it for each change of the data plane.
suite_advised() { slow guests advised 'integration:TestAdvisedSetUp' 'integration:TestScenes' --; }

# vm-long:cluster runs the tests of clusters with IPVS, vm-long:scenes those of both data paths, and vm-long:rest the others.
suite_vm-long() {
  local part
  for part in ${1:-cluster scenes rest}; do case $part in
    scenes) # A guest is too slow to build a release.
      slow plain compile go test -count 1 -run '^TestBeforeMesh$' ./internal/testkit/versionstest &&
        slow guests vm-long 'integration:TestAllScenes' -- 'integration:TestUpgradeKeepsConnections';;
    cluster)
      slow guests vm-long \
        'integration:TestIPVSUnderLoad TestAKilledReplicaIsReplaced TestRequests' \
        -- \
        'integration:TestCanaryIPVS';;
    rest)
      slow guests vm-long \
        'integration:TestLimits TestContainersInGuest TestMulticast TestBackendsOutside TestLANInGuest TestMeshInKernel' \
        -- \
        'integration:TestLANAtHome TestMeshAtHome TestAddressAtASlowProviderThatTranslates' \
        'fastpath/tc:TestOnePortAgain TestResets TestSockets TestReplicaIsGone TestReplicaGoesWhileConnecting:^(busy|at_once|other=1)$' \
        'vip/ipvs' \
        "ingress/nft:$ingress_tests TestRemoval TestPrivate TestBeside TestAnotherVersion:^ipvs\$";;
    *) echo "test: unknown part vm-long:$part: use cluster, scenes or rest" >&2; false;;
  esac || return; done
}
ingress_tests='TestIngress TestSamePort TestBulk TestEnds TestLocalAndHost TestNoBackend'
ingress_tests+=' TestFloatingPorts TestHandover TestEgress'

# The data path on Debian's kernels, over virtio-net: see docs/design/vms.md. kernels:6.12 runs one kernel. kernels:6.12/cluster
# runs only its end-to-end tests, kernels:6.12/fast those of the fast path, and kernels:6.12/rest the others.
suite_kernels() {
  local kernels parts kernel part machine minutes=60
  IFS=/ read -r kernels parts <<<"${1:-${KERNELS:-6.1 6.12}}"
  for kernel in $kernels; do
    machine=(--kernel "$kernel" --cables 4)
    for part in ${parts:-cluster fast rest}; do case $part in
      cluster) # TestFullConntrack changes a limit of its machine, and so comes last.
        slow guests "kernel-$kernel" \
          'integration:TestDefaults' 'integration:TestPlainTCP' 'integration:TestFullConntrack' -- 'integration:TestFastPathChangesOnlySpeed';;
      fast) slow guests "kernel-$kernel" 'fastpath/tc:Test[A-P].*' -- 'fastpath/tc:Test[^A-P].*';;
      rest)
        slow guests "kernel-$kernel" 'vip/ipvs' 'overlay/vxlan:TestKernelConforms TestDropsAreCounted TestEncrypted TestEncryptedHandshakeIsLost TestConverted TestSourceChanges' -- \
          "ingress/nft:$ingress_tests:^ipvs\$";;
      *) echo "test: unknown part kernels:$kernel/$part: use cluster, fast or rest" >&2; false;;
    esac || return; done
  done
}

# guests LABEL JOB... -- JOB... runs two guests at the same time, or one if no job follows.
guests() {
  local label=$1 job first=()
  shift
  scripts/setup vm || return
  for job; do
    job=${job%%:*}
    [ "$job" != integration ] || { build_e2e && ln -f "$work/e2e.test" "$work/integration.guest"; } || return
    [ "$job" = -- ] || [ -e "$work/${job//\//-}.guest" ] ||
      plain compile go test -c -vet=off -ldflags=-w -o "$work/${job//\//-}.guest" "./$job" || return
  done
  finish # no linter runs beside a guest
  while [ "$1" != -- ]; do first+=("$1"); shift; done
  [ $# -gt 1 ] || { guest "$label" "${first[@]}"; return; }
  beside guest "$label" "${first[@]}"
  guest "$label" "${@:2}"
  finish 1
}

# guest LABEL JOB... boots one guest, which runs the jobs one after the other.
guest() {
  local label=$1 out n=0 job dir names subtests
  shift
  out=$(mktemp -d "$work/guest.XXXXXX")
  boot "$@" | awk -v dir="$out" 'BEGIN { n = 1 } /^vm-job [0-9]+$/ { n = $2; next } { print >(dir "/" n) }'
  for job; do
    IFS=: read -r dir names subtests <<<"$job"
    touch "$out/$((++n))" # the guest may have ended before the job
    want=${names/*\[*/} tests "$label" guest_test "./$dir" '' "$out/$n" "$subtests"
  done
}

# guest_test DIRECTORY PATTERN OUTPUT SUBTESTS converts a job's output. With a pattern, it runs those tests in a
# new guest instead.
guest_test() {
  if [ -z "$2" ]; then cat "$3"; else boot "${1#./}:$2:$4"; fi | go tool test2json -t -p "${1#./}"
}

# boot JOB... prints the output of a guest. Its clock counts instructions, so no test judges this machine's speed or load.
boot() {
  local limit=${minutes:-25} script='' n=0 job dir names subtests
  for job; do
    IFS=: read -r dir names subtests <<<"$job"
    n=$((n + 1))
    script+=$(printf 'echo; echo vm-job %d; cd %q && %q -test.v=test2json -test.timeout %dm -test.run %q; ' $n \
      "$PWD/$dir" "$work/${dir//\//-}.guest" "$limit" "${names:+^(${names// /|})\$}${subtests:+/$subtests}")
  done
  vm/run "${machine[@]}" --steady --timeout $((60 * limit + 60)) -- env SHOAL_TEST_STRICT=1 SHOAL_TEST_VM=1 \
    SHOAL_BIN="$SHOAL_BIN" SHOAL_TEST_LONG="${SHOAL_TEST_LONG:-}" SHOAL_SEED="${SHOAL_SEED:-}" RAPID_SEED="$RAPID_SEED" \
    bash -c "$script" 2>&1
}

# --- What Shoal is shipped in

# The demo of the README. demo:20 runs it twenty times, while other programs keep all cores busy.
suite_demo() {
  local i
  finish
  [ $# = 0 ] || for ((i = $(nproc); i > 0; i--)); do beside sha256sum /dev/zero; done
  for ((i = 1; i <= ${1:-1}; i++)); do check demo make -s demo; done
  stop; running=()
}

suite_package() { scripts/setup package || return; check package scripts/test-package; }
# On machines with systemd. systemd:install,reboot runs these parts of scripts/test-systemd.
# shellcheck disable=SC2046 # one word for each part
suite_systemd() { finish; check systemd scripts/test-systemd $(tr , ' ' <<<"${1:-}"); }
suite_compose() { scripts/setup compose || return; check compose scripts/test-compose; }
suite_vms() { scripts/setup vm vms || return; finish; check vms scripts/test-vms; }

# The manifest, at a real API server, which takes minutes to build.
suite_kubernetes() {
  local module=deploy/kubernetes/test bin=$PWD/bin/kubernetes
  plain compile go build -C $module -o "$bin/etcd" go.etcd.io/etcd/server/v3 &&
    plain compile go build -C $module -o "$bin/" k8s.io/kubernetes/cmd/kube-apiserver || return
  SHOAL_KUBERNETES=$bin plain go test -C $module -json -count 1 . 2>&1 | record -label kubernetes || failed=1
}
