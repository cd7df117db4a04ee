#!/usr/bin/env bash
# Fills the current folder with what cluster.sh needs. It installs nothing, and skips what is there already.
#   prepare.sh programs             Kubernetes and Helm from conda-forge, the container runtime from Debian
#   prepare.sh image SOURCE NAME    builds the Containerfile of the checkout SOURCE, into images/NAME.tar
set -euo pipefail
cache=$PWD

once() { # NAME: runs make_NAME, unless that has succeeded before
  [ -e "$1.done" ] && return
  rm -rf "$1"
  "make_$1"
  touch "$1.done"
}

unpack_packages() { # FOLDER APT_ARGUMENT...
  local folder=$1 file
  shift
  mkdir -p "$folder" "$folder.debs/partial"
  apt-get install -y -qq --download-only --no-install-recommends -o Debug::NoLocking=1 -o APT::Sandbox::User=root \
    -o Dir::Cache::archives="$cache/$folder.debs" -o Dir::Cache::pkgcache= "$@"
  for file in "$folder.debs"/*.deb; do
    dpkg-deb --fsys-tarfile "$file" |
      tar -x -C "$folder" --keep-directory-symlink --exclude=./usr/share/{doc,locale,man}
  done
  rm -r "$folder.debs"
}

make_conda() { # Kubernetes 1.34 still works with the containerd of Debian 12
  micromamba create -q -y -p "$cache/conda" -c conda-forge \
    kubernetes-{server,node,client}=1.34 kubernetes-helm=4 etcd coredns prometheus
}

make_debian() {
  apt-get update -qq
  unpack_packages debian --reinstall containerd runc containernetworking-plugins iproute2 iptables nftables \
    conntrack buildah catatonit
}

# No registry is asked. This Debian with conda-forge's Python stands in for the Containerfile's base images.
make_base() {
  mkdir -p base/usr/{bin,sbin,lib,lib64} base/etc/ssl/certs
  ln -s usr/{bin,sbin,lib,lib64} base/
  unpack_packages base -o Dir::State::status=/dev/null \
    base-files base-passwd bash dash coreutils tar gzip sed grep hostname libc-bin libstdc++6 netbase tzdata
  cp base/usr/share/base-passwd/passwd.master base/etc/passwd
  cp base/usr/share/base-passwd/group.master base/etc/group
  cp base/usr/share/libc-bin/nsswitch.conf base/etc/
  cp /etc/ssl/certs/ca-certificates.crt base/etc/ssl/certs/
  printf '[global]\ncert = /etc/ssl/certs/ca-certificates.crt\n' >base/etc/pip.conf
  chmod 1777 base/tmp
  rm -rf base/usr/local
  micromamba create -q -y --always-copy -p "$cache/base/usr/local" --relocate-prefix /usr/local \
    -c conda-forge python=3.14 pip
}

builder() { # COMMAND ARGUMENT...
  local policy=(--signature-policy policy.json)
  [[ $1 =~ ^(from|commit|push|build)$ ]] || policy=()
  buildah --root "$cache/store" --runroot "$cache/store/run" --storage-driver overlay "$1" "${policy[@]}" "${@:2}"
}

image_of() { # NAME FOLDER CONFIG_OPTION...
  local container
  container=$(builder from scratch)
  cp -a "$2/." "$(builder mount "$container")"
  builder config "${@:3}" "$container"
  builder commit -q --rm "$container" "localhost/$1"
}

export_image() { # NAME
  rm -f "images/$1.new"
  builder push -q "localhost/$1" "docker-archive:images/$1.new:localhost/paxos-bank:$1"
  mv "images/$1.new" "images/$1.tar"
}

make_store() {
  mkdir -p images pause
  echo '{"default": [{"type": "insecureAcceptAnything"}]}' >policy.json
  image_of base base --env PATH=/usr/local/bin:/usr/bin --env LANG=C.UTF-8
  cp -L debian/usr/bin/catatonit pause/
  image_of pause pause --entrypoint '["/catatonit", "-P"]' --user 65535
  export_image pause
}

case $1 in
  programs) for part in conda debian base; do once $part; done ;;
  image)
    # Buildah mounts, and writes below /var, so it gets mounts of its own. They are in memory, because some
    # disks take minutes to delete an image's many files.
    [ -n "${HAS_OWN_MOUNTS:-}" ] || HAS_OWN_MOUNTS=1 exec unshare --mount bash "$0" "$@"
    libraries=/usr/lib/$(uname -m)-linux-gnu
    mount -t overlay none -o "lowerdir=$libraries:$cache/debian$libraries" "$libraries"
    mkdir -p store
    for folder in store /var/tmp /var/lib; do mount -t tmpfs none $folder; done
    export PATH=$cache/debian/usr/bin:$PATH BUILDAH_ISOLATION=chroot
    export LD_LIBRARY_PATH=$cache/debian${libraries#/usr}
    make_store
    file=$2/config/kubernetes/Containerfile
    for name in $(awk '$1 == "FROM" { print $2 }' "$file"); do builder tag localhost/base "$name"; done
    builder build --pull-never -f "$file" -t "localhost/$3" "$2"
    export_image "$3"
    ;;
esac
