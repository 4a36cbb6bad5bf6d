name: Test
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
permissions:
  contents: read
concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}
env:
  # The workspace belongs to another user than the container's root.
  GIT_CONFIG_COUNT: 1
  GIT_CONFIG_KEY_0: safe.directory
  GIT_CONFIG_VALUE_0: "*"
  CCACHE_DIR: /tmp/ccache
jobs:
  check:
    strategy:
      fail-fast: false
      matrix:
        command: [test --strict-skips, lint, docs, asan, tsan]
    runs-on: ubuntu-24.04
    container:
      image: buildpack-deps:bookworm-scm
      # The tests create namespaces and cgroups. Their overlay mounts need a /tmp that is no overlay itself.
      options: --privileged --cgroupns host --init --volume /tmp
    steps:
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
        fetch-depth: 0  # tests/lint needs the history to tell which files are new
    - uses: actions/cache@v4
      with:
        path: /tmp/ccache
        key: ccache-${{ matrix.command }}-${{ github.sha }}
        restore-keys: ccache-${{ matrix.command }}-
    - run: ./dev ${{ matrix.command }}
