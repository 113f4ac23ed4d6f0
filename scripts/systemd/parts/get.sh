# shellcheck shell=bash disable=SC2016,SC2154
# The install script and the repository for apt, by the commands of docs/start/install.md: on Debian with systemd, with
# OpenRC, and on a system that has only BusyBox.
# Before: mkdir "$FILES/release"; cp deploy/get-shoal.sh "$(scripts/package deb)" "$(CLIENTS= scripts/package tarball)" "$FILES/release"
# Before: cp "$(scripts/systemd/release)" "$FILES/released.deb"

export GNUPGHOME=/run/gnupg
mkdir -m 700 $GNUPGHOME
gpg -q --batch --passphrase '' --quick-generate-key test@example.com ed25519 2>/dev/null
SIGNING_KEY=test@example.com scripts/apt-index "$FILES/release"
(cd "$FILES/release" && sums=$(sha256sum -- *) && echo "$sums" > SHA256SUMS)
python3 -m http.server --bind 192.0.2.254 --directory "$FILES" 8000 >/dev/null 2>&1 &
url=http://192.0.2.254:8000/release
await "the release is served" curl -fsS $url/SHA256SUMS
# commands HEADING N prints a block of the page, with the test's address.
commands() { block start/install.md "$1" "$2" | sed "s,https://example.com/shoal,$url,g; s,SHOAL-1-…,${token:-},"; }
# refused NODE MESSAGE COMMAND
refused() { ! said=$(on "$1" "$3" 2>&1) || fail "'$3' has succeeded: $said"; says "$said" "$2"; }

boot node1 node2 node3
must node1 'cp -r /srv/files/release damaged; echo >> damaged/shoal_*.deb; mkdir empty other; echo > other/SHA256SUMS'
refused node1 "doesn't have the checksum" 'sh damaged/get-shoal.sh damaged init'
refused node1 "can't get SHA256SUMS" "sh damaged/get-shoal.sh $url/nosuch"
refused node1 "can't get SHA256SUMS" 'sh damaged/get-shoal.sh empty'
refused node1 'lists no package for this machine' 'sh damaged/get-shoal.sh other'
refused node1 usage "sh damaged/get-shoal.sh $url leave"
must node1 'test ! -e /usr/bin/shoal; ! ls -d /tmp/tmp.*'
ok "the script installs nothing of a damaged or wrong release"

must node1 "$(commands 'With the install script' 1 | sed -n 1p)"
token=$(on node1 shoal token show -q worker)
must node2 "$(commands 'With the install script' 1 | sed -n 2p)"
ready 2
must node2 'dpkg -S /usr/bin/shoal; sh /srv/files/release/get-shoal.sh /srv/files/release/'
refused node1 'already in a cluster' 'sh /srv/files/release/get-shoal.sh /srv/files/release init'
ok "the script installs the Debian package from a URL and from a folder, and runs init and join"

install_deb node3 released.deb
must node3 "rm /etc/apt/sources.list; echo 'APT::Get::Assume-Yes true;' > /etc/apt/apt.conf.d/yes"
must node3 "$(commands 'From a repository' 1)"
never_says "$said" '^[WE]:'
same "the version" "$(on node3 shoal version)" "$(on node1 shoal version)"
discard node3
ok "apt upgrades from the signed repository"

# A machine that OpenRC starts.
make_disk node3
chroot /run/node3/disk sh -c 'printf "#!/bin/sh\nexit 101\n" > /usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d
  DEBIAN_FRONTEND=noninteractive apt-get -qq install openrc; rm /usr/lib/systemd/systemd /sbin/init /etc/runlevels/*/*' >"$LOGS/openrc" 2>&1
cat > /run/node3/disk/sbin/init <<'INIT'
#!/bin/bash
export PATH=/usr/local/bin:/usr/sbin:/usr/bin
ip link set lo up; ip link set eth0 up; ip addr add 192.0.2.3/24 dev eth0; ip route add default via 192.0.2.254
openrc sysinit; openrc default; touch /run/booted
trap 'exit 133' RTMIN+5
while :; do sleep 1d & wait; done
INIT
chmod +x /run/node3/disk/sbin/init
run_machine node3 &
await "node3 boots" on node3 test -e /run/booted
must node3 "$(commands 'With the install script' 1 | sed -n 2p)"
says "$said" 'installing shoal-.*tar.gz'
must node1 'shoal net create app; shoal svc create -q --name web --mode global --network app --publish 8080:80 -- /srv/files/whoami'
answers 3 http://192.0.2.3:8080/ >/dev/null
replica=$(programs node3) agent=$(on node3 pgrep -f '^/usr/local/bin/shoal.agent')
must node3 'sh /srv/files/release/get-shoal.sh /srv/files/release'
[ "$(on node3 pgrep -f '^/usr/local/bin/shoal.agent')" != "$agent" ] || fail "the upgrade has not restarted the agent"
must node3 'kill -KILL $(pgrep -f "^/usr/local/bin/shoal.agent")'
await "OpenRC replaces a killed agent" on node3 shoal info
same "the replica" "$(programs node3)" "$replica"
must node3 'test -e /etc/runlevels/default/shoal; tar xf /srv/files/release/*.tar.gz; shoal leave; shoal-*/install.sh --uninstall
  test ! -e /etc/init.d/shoal; ! pgrep -f "^/usr/local/bin/shoal.agent"'
discard node3
ok "with OpenRC, the script installs the tarball, whose service joins, is upgraded and is kept running"

root=/run/busybox
mkdir -p $root/{bin,etc,tmp,run,proc,dev}; cp "$(command -v busybox)" $root/bin; chroot $root /bin/busybox --install -s /bin
echo root:x:0: > $root/etc/group; echo root:x:0:0::/:/bin/sh > $root/etc/passwd
mount --bind /dev $root/dev; mount -t proc proc $root/proc
# Debian's BusyBox lacks install and addgroup, which Alpine's has.
cp /usr/bin/install $root/bin; ldd /usr/bin/install | grep -o '/[^ ]*' | xargs cp --parents -L -t $root
printf '#!/bin/sh\n[ "$1" = -S ] && echo "$2:x:100:" >> /etc/group\n' > $root/bin/addgroup; chmod +x $root/bin/addgroup
said=$(chroot $root /bin/sh -c "PATH=/bin; wget -qO- $url/get-shoal.sh | sh -s $url" 2>&1) || fail "with BusyBox: $said"
says "$said" "no agent runs.*/usr/local/bin/shoal agent"
grep -q ^shoal: $root/etc/group; chroot $root /usr/local/bin/shoal version >/dev/null
! said=$(chroot $root /bin/sh -c "PATH=/bin; wget -qO- $url/get-shoal.sh | sh -s $url init" 2>&1) || fail "init has succeeded without an agent"
says "$said" 'no agent answers'
ok "with only BusyBox, the script installs the tarball, and says that no agent runs"
