#!/bin/sh
# Downloads the skiff binary for this machine, verifies its checksum and installs it.
#
#   sh install.sh URL [DIRECTORY]
#
# URL is the location of a release's files. DIRECTORY defaults to /usr/local/bin for root and to
# ~/.local/bin for other users. No service is started; run `skiff up` or `skiff install` afterwards.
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

# Everything runs from this function, so that a truncated download of this script does nothing.
main() {
  [ $# -ge 1 ] && [ $# -le 2 ] || fail "usage: sh install.sh URL [DIRECTORY]"
  url=${1%/}
  if [ "$(id -u)" = 0 ]; then directory=${2:-/usr/local/bin}; else directory=${2:-$HOME/.local/bin}; fi
  [ "$(uname -s)" = Linux ] || fail "skiff runs on Linux only; on macOS and Windows, use its container image"
  case $(uname -m) in
    x86_64) name=skiff-linux-amd64 ;;
    aarch64 | arm64) name=skiff-linux-arm64 ;;
    *) fail "there is no skiff binary for $(uname -m)" ;;
  esac
  mkdir -p "$directory"
  # In the target directory, so that the final rename is atomic.
  work=$(mktemp -d "$directory/.skiff-install.XXXXXX")
  trap 'rm -rf "$work"' EXIT
  download SHA256SUMS
  expected=$(awk -v name="$name" '$2 == name { print $1 }' "$work/SHA256SUMS")
  [ -n "$expected" ] || fail "SHA256SUMS does not list $name"
  download "$name"
  actual=$(sha256sum <"$work/$name")
  [ "${actual%% *}" = "$expected" ] || fail "the checksum of $name does not match SHA256SUMS; nothing was installed"
  chmod 755 "$work/$name"
  sync "$work/$name" 2>/dev/null || sync
  mv -f "$work/$name" "$directory/skiff"
  echo "Installed $("$directory/skiff" version) as $directory/skiff."
  case ":$PATH:" in *":$directory:"*) ;; *) echo "Add $directory to your PATH." ;; esac
}

main "$@"
