# Drafts a release for a tag such as v0.1.0. See docs/guides/releases.md.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
env:
  # The workspace belongs to another user than the container's root.
  GIT_CONFIG_COUNT: 1
  GIT_CONFIG_KEY_0: safe.directory
  GIT_CONFIG_VALUE_0: "*"
jobs:
  test:
    uses: ./.github/workflows/test.yml
  package:
    runs-on: ubuntu-24.04
    container:
      image: buildpack-deps:bookworm-scm
      # The profile is recorded from a cluster, which needs the same as the tests.
      options: --privileged --cgroupns host --init --volume /tmp
    steps:
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
    - run: ./dev update-libraries
    - run: ./dev package all
    - run: ./dev reproduce
    - uses: actions/upload-artifact@v4
      with:
        name: unsigned
        path: build/package
  # Separate jobs, so that neither the build's tools nor the action that publishes can read the key.
  sign:
    needs: [test, package]
    runs-on: ubuntu-24.04
    environment: release
    steps:
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
    - uses: actions/download-artifact@v5
      with:
        name: unsigned
        path: build/package
    - run: ./dev sign
      env:
        RELEASE_KEY: ${{ secrets.RELEASE_KEY }}
    - uses: actions/upload-artifact@v4
      with:
        name: signed
        path: build/package
  publish:
    needs: sign
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
    - uses: actions/download-artifact@v5
      with:
        name: signed
    - uses: softprops/action-gh-release@v2
      with:
        draft: true
        files: "*"
        fail_on_unmatched_files: true
