# Builds the packages of a tag, checks them, and attaches those very files and their report to its release.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-latest
    timeout-minutes: 360
    container:
      # The checks mount file systems and make namespaces.
      image: rust:1.100-bookworm
      options: --privileged --init --volume /dev:/dev --volume /usr/local/lib/android:/unused/android --volume /usr/share/dotnet:/unused/dotnet
    steps:
      # `dist` and `release` write about 18 GB, which is more free disk than a hosted runner guarantees.
      - name: Free the disk of the runner's unused SDKs
        run: find /unused -mindepth 2 -delete
      - uses: actions/checkout@v7
        with:
          # The check of the upgrade builds the last release.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$PWD"
      - name: Compare the tag with the version and the changelog
        run: |
          version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
          [ "$GITHUB_REF_NAME" = "v$version" ] || { echo "the tag of this commit is v$version"; exit 1; }
          grep --quiet "^## $version (" deploy/CHANGELOG.md || { echo "the changelog has no entry for $version"; exit 1; }
      # Some loads of the profile-guided build need Go.
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          cache: false
      # It fetches Kubernetes, and the runtimes of clients in other languages.
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: cargo xtask dist
      - run: cargo xtask release
      - uses: actions/upload-artifact@v7
        with:
          name: dist
          path: target/dist
          if-no-files-found: error
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs
          path: |
            target/dist/REPORT
            target/release-check/*.log
            target/suites/**/*.log
          if-no-files-found: ignore

  attach:
    needs: build
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: dist
      - name: Compare the files with the checksums in the report
        run: tail --lines "$(wc --lines < SHA256SUMS)" REPORT | sha256sum --check --strict
      # A release holds no directories. Once an image is unpacked again, SHA256SUMS covers its files.
      - name: Put each image into one file
        run: |
          for image in *.oci; do
            tar --create --remove-files --file "$image.tar" "$image"
          done
      # The upload fails rather than replace a file that the release has.
      - name: Attach the files to the release, or to a new draft
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          gh release view "$GITHUB_REF_NAME" > /dev/null ||
            gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See deploy/CHANGELOG.md."
          gh release upload "$GITHUB_REF_NAME" ./*
