# Attaches the packages to a release, and publishes its lab on GitHub Pages.
#
# In the repository's settings, the source of Pages must be "GitHub Actions", and the environment
# `github-pages` must allow the tags of releases.
name: Release

on:
  release:
    types: [published]

permissions: {}

jobs:
  package:
    runs-on: ubuntu-latest
    # The program needs the C library that it was built with, or a later one.
    container: rust:1.100-bookworm
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup target add wasm32-unknown-unknown
      - run: cargo fetch --locked
      - run: cargo xtask package
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: |
            target/package/*.tar.gz
            target/package/*.deb

  attach:
    needs: package
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: packages
      - run: gh release upload "$TAG" ./*.tar.gz ./*.deb
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          TAG: ${{ github.event.release.tag_name }}

  lab:
    needs: package
    if: ${{ !github.event.release.prerelease }}
    runs-on: ubuntu-latest
    concurrency: pages
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deploy.outputs.page_url }}
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: packages
      - run: mkdir site && tar --extract --file lab-*.tar.gz --directory site --strip-components 1
      - uses: actions/upload-pages-artifact@v4
        with:
          path: site
      - id: deploy
        uses: actions/deploy-pages@v4
