#!/bin/sh
# Downloads the skiff binary for this machine, verifies its signature and installs it.
#
#   sh install.sh --key KEY URL [DIRECTORY]
#   sh install.sh --unsigned URL [DIRECTORY]
#
# KEY is the public SSH key of whoever signed the release, or a file that contains it. --unsigned checks only the checksum.
# URL is the location of a release's files. DIRECTORY defaults to /usr/local/bin for root and to ~/.local/bin for other users.
# A running service of `skiff install` is upgraded, and rolled back if that fails. Otherwise no service is started.
set -eu

fail() {
  echo "install.sh: $*" >&2
  exit 1
}

download() {
  if command -v curl >/dev/null; then
    curl -fsSL -o "$work/$1" "$url/$1"
  else
    wget -q -O "$work/$1" "$url/$1"
  fi || fail "failed to download $url/$1"
}

verify_signature() {
  command -v ssh-keygen >/dev/null || fail "failed to verify the signature: ssh-keygen is missing; install OpenSSH 8.1 or later"
  if [ -f "$key" ]; then key=$(cat "$key"); fi
  printf '%s\n' "$key" | sed '/./s/^/release /' >"$work/signers"
  download SHA256SUMS.sig
  ssh-keygen -Y verify -f "$work/signers" -I release -n skiff-release -s "$work/SHA256SUMS.sig" <"$work/SHA256SUMS" >/dev/null ||
    fail "SHA256SUMS is not signed with this key; nothing was installed"
}

runs_as_service() {
  [ -d /etc/skiff.installed ] && [ "$(readlink -f "$directory")" = "$(readlink -f /usr/local/bin)" ] &&
    { systemctl is-active skiff || rc-service skiff status; } >/dev/null 2>&1
}

# Everything runs from this function, so that a truncated download of this script does nothing.
main() {
  usage="usage: sh install.sh {--key KEY | --unsigned} URL [DIRECTORY]"
  case ${1:-} in
    --key) [ -n "${2:-}" ] || fail "$usage"; key=$2; shift 2 ;;
    --unsigned) key=; shift ;;
    *) fail "$usage" ;;
  esac
  case $# in 1 | 2) ;; *) fail "$usage" ;; esac
  url=${1%/}
  if [ "$(id -u)" = 0 ]; then directory=${2:-/usr/local/bin}; else directory=${2:-$HOME/.local/bin}; fi
  [ "$(uname -s)" = Linux ] || fail "skiff runs on Linux only; on macOS and Windows, use its container image"
  case $(uname -m) in
    x86_64) name=skiff-linux-amd64 ;;
    aarch64 | arm64) name=skiff-linux-arm64 ;;
    armv7l | armv8l) name=skiff-linux-armv7 ;;
    *) fail "there is no skiff binary for $(uname -m)" ;;
  esac
  mkdir -p "$directory"
  # In the target directory, so that the final rename is atomic.
  work=$(mktemp -d "$directory/.skiff-install.XXXXXX")
  trap 'rm -rf "$work"' EXIT
  download SHA256SUMS
  [ -z "$key" ] || verify_signature
  expected=$(awk -v name="$name" '$2 == name { print $1 }' "$work/SHA256SUMS")
  [ -n "$expected" ] || fail "SHA256SUMS does not list $name"
  download "$name"
  actual=$(sha256sum <"$work/$name")
  [ "${actual%% *}" = "$expected" ] || fail "the checksum of $name does not match SHA256SUMS; nothing was installed"
  chmod 755 "$work/$name"
  version=$("$work/$name" --version) || fail "$name does not run on this machine; nothing was installed"
  if runs_as_service; then
    # skiff install would save this shell's proxy and SKIFF_ variables as settings of the service.
    env -i PATH="$PATH" "$work/$name" install || fail "failed to upgrade the service to $version"
  else
    sync "$work/$name" 2>/dev/null || sync
    mv -f "$work/$name" "$directory/skiff"
  fi
  echo "Installed $version as $directory/skiff."
  case ":$PATH:" in *":$directory:"*) ;; *) echo "Add $directory to your PATH." ;; esac
}

main "$@"
