name: Nightly
on:
  schedule:
  - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
env:
  # The workspace belongs to another user than the container's root.
  GIT_CONFIG_COUNT: 1
  GIT_CONFIG_KEY_0: safe.directory
  GIT_CONFIG_VALUE_0: "*"
jobs:
  check:
    strategy:
      fail-fast: false
      matrix:
        command: [test --full --strict-skips, fuzz --seconds 300, sim 3600]
    runs-on: ubuntu-24.04
    container:
      image: buildpack-deps:bookworm-scm
      options: --privileged --cgroupns host --init --volume /tmp  # as in test.yml
    steps:
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
    - run: ./dev ${{ matrix.command }}
    - if: failure()
      uses: actions/upload-artifact@v4
      with:
        name: fuzzing-${{ strategy.job-index }}
        path: build-fuzz/fuzz
        if-no-files-found: ignore
