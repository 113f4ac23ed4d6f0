#!/bin/sh
# What a user does with a release, on node1 of a lab: lab.sh PART LEVEL DIRECTORY [STEP]
# LEVEL is the cluster's. Files that belong to the recording go into DIRECTORY.
set -eux
part=$1 level=$2 out=$3 step=${4:-}
from() { [ "$level" -ge "$1" ]; }
refused() { if "$@"; then exit 1; fi; }
# container NAME FLAG... creates a service of the image that the lab has loaded.
container() { name=$1; shift; shoal svc create -q --pull never --no-resolve-image --update-monitor 0s --name "$name" "$@" whoami:1; }

# everything uses each kind of object that the release has.
everything() {
  shoal node update --label-add zone=a node1
  shoal net create --subnet 10.77.0.0/24 --label a=b app
  shoal net create --internal inside
  refused shoal net create app
  printf s3cret | shoal secret create --label a=b password -
  printf 'a = 1' | shoal config create settings -
  container web --replicas 2 --network app -p 8080:80 --secret password --config settings -e V=1
  shoal svc update -q --no-resolve-image --env-add V=2 web
  refused shoal secret rm password
  refused shoal net rm app
  container db --network inside --constraint node.hostname==node2 --mount type=volume,source=data,target=/data
  echo 'a row' >"$out/row"
  shoal cp "$out/row" "$(shoal svc ps -q db):/data/row"
  rm "$out/row"
  container cache --mode global --mount type=volume,source=cache,target=/cache
  shoal volume create --label a=b spare
  shoal svc create -q --name migrate --mode replicated-job -- /bin/true
  shoal run -d --name one --network app --restart always -- /bin/sleep 100000
  shoal run --name ended -- /bin/echo done
  container gone
  shoal svc rm gone
  shoal token rotate worker >/dev/null
  if from 7; then
    shoal stack deploy -q --resolve-image never -c - shop <<'END'
services:
  front: {image: "whoami:1", ports: ["8081:80"], volumes: ["uploads:/uploads"]}
volumes:
  uploads:
END
  fi
  if from 12; then
    shoal user create -q ann --role deploy --stack shop >/dev/null
    shoal user create -q bob --role view >/dev/null
    shoal route config --issuer cluster
    shoal svc update -q --route-add shop.example:80 --route-add http://plain.example/app:80 web
    shoal address create --detach --announce route public 198.51.100.1
    container files --constraint node.hostname==node1 --mount type=volume,source=files,target=/files
    shoal svc update -q --detach --constraint-rm node.hostname==node1 files
    shoal volume move files node2
  fi
  if from 20; then
    container members --replicas 2 --network app --stable-addresses
    container writer --single-writer --mount type=volume,source=journal,target=/journal
  fi
  if from 29; then
    shoal svc create -q --name nightly --schedule '0 3 1 1 *' -- /bin/true
    shoal svc run nightly
  fi
}

# locked leaves a Raft snapshot with entries after it, both encrypted.
locked() {
  shoal init --autolock --advertise-addr "$step" >/dev/null
  shoal unlock-key -q >"$out/unlock-key"
  printf s3cret | shoal secret create before -
  shoal svc create -q --name web --secret before -- /bin/sleep 100000
  shoal snapshot save "$out/earlier"
  shoal snapshot restore --force "$out/earlier"
  rm "$out/earlier"
  shoal net create after
}

# mixed runs at first, and after the upgrade of each node. STEP counts these runs.
mixed() {
  if [ "$step" = 0 ]; then
    shoal net create app
    container shop_db --network app --label com.docker.stack.namespace=shop --mount type=volume,source=data,target=/data
    container cache --replicas 3 --mount type=volume,source=cache,target=/cache
    container web --network app -p 8080:80
  fi
  printf s3cret | shoal secret create "password$step" -
  refused shoal net create app
  shoal svc update -q --detach --no-resolve-image --env-add "STEP=$step" web
  if from 12; then shoal user create -q "user$step" --role deploy --stack shop >/dev/null; fi
}

case $part in
everything) everything ;;
locked) locked ;;
mixed) mixed ;;
esac
