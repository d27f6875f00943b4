name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  # Only Linux on x86-64, because the tests have run on no other platform.
  dist:
    runs-on: ubuntu-24.04
    # The program needs the C library that it was built with, or a later one. Debian 12 has an older
    # one than the runner, and is the base of the image.
    container: rust:1.100-bookworm
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      # The checkout belongs to another user than the container's, and the build asks git for the commit.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: cargo xtask dist
      - name: Check that the tag names the program's version
        run: ls target/archives/quorate-"${GITHUB_REF_NAME#v}"-linux-x86_64.tar.gz
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: release
          path: target/archives/
          if-no-files-found: error

  # A job of its own, so that no build script runs with the right to write.
  draft:
    needs: dist
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: release
      - run: sha256sum --check ./*.sha256
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md." ./quorate-*
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
