name: Start a skiff cluster
description: Installs skiff, starts a local cluster, and sets KUBECONFIG for the following steps. Needs sudo and Python 3.
inputs:
  url:
    description: The location of a release's files.
    required: true
  key:
    description: The public SSH key that the release is signed with, or "unsigned" to verify only its checksum.
    required: true
  flags:
    description: Arguments for "skiff up", separated by white space, such as "--nodes 3".
    default: ""
runs:
  using: composite
  steps:
  - shell: bash
    env:
      URL: ${{ inputs.url }}
      KEY: ${{ inputs.key }}
      FLAGS: ${{ inputs.flags }}
    run: '"$GITHUB_ACTION_PATH"/start_cluster.py'
