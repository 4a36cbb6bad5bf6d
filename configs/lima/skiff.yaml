# A Lima virtual machine with a skiff server, for macOS. THIS TEMPLATE HAS NOT BEEN TESTED.
#
#   limactl start --name skiff --set '.param.release = "/Users/me/skiff-release"' skiff.yaml
#   export KUBECONFIG=$(limactl list skiff --format '{{.Dir}}/copied-from-guest/kubeconfig')
#
# `release` is a directory below your home directory, or a URL, with the files of a release. Its signature is
# not verified.
base: template://debian-12
containerd: {system: false, user: false}
param: {release: ""}
provision:
- mode: system
  script: |
    #!/bin/sh
    set -eu
    command -v skiff >/dev/null && exit 0
    case $PARAM_release in /*) url=file://$PARAM_release ;; *) url=$PARAM_release ;; esac
    curl -fsSL "$url/install.sh" | sh -s -- --unsigned "$url"
    skiff install
probes:
- script: |
    #!/bin/sh
    timeout 60 sh -c 'until sudo test -s /var/lib/skiff/kubeconfig; do sleep 1; done'
copyToHost:
- {guest: /var/lib/skiff/kubeconfig, host: "{{.Dir}}/copied-from-guest/kubeconfig", deleteOnStop: true}
