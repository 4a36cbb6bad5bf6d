# Drafts a release for a tag such as v0.1.0. See docs/internals/releases.md.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  test:
    uses: ./.github/workflows/test.yml
  package:
    runs-on: ubuntu-24.04
    env:
      SKIFF_CONTAINER_ENGINE: docker
    steps:
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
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
