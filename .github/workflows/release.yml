# Builds the packages, the image and the chart of a tag, and attaches them to its release.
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
      # `dist-check` mounts file systems and makes namespaces.
      image: rust:1.95-bookworm
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@v5
      - run: git config --global --add safe.directory "$PWD"
      - name: Compare the tag with the version
        run: |
          version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
          [ "$GITHUB_REF_NAME" = "v$version" ] || { echo "the tag of this commit is v$version"; exit 1; }
      # The profile-guided build needs llvm-profdata, and Go for some of its loads.
      - run: rustup component add llvm-tools
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          cache: false
      - run: cargo xtask dist
      - run: cargo xtask dist-check
      - name: Put each image into one file
        working-directory: target/dist
        run: |
          for image in *.oci; do
            tar --create --file "$image.tar" --directory "$image" .
            rm --recursive "$image"
          done
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: target/dist
          if-no-files-found: error

  attach:
    needs: build
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v4
        with:
          name: dist
          path: dist
      - run: helm package deploy/helm --destination dist
      - name: Write the checksums of these files
        working-directory: dist
        run: |
          rm SHA256SUMS
          sums=$(sha256sum -- *)
          echo "$sums" > SHA256SUMS
      # The upload fails rather than replace a file that the release has.
      - name: Attach them to the release, or to a new draft
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          gh release view "$GITHUB_REF_NAME" > /dev/null ||
            gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See deploy/CHANGELOG.md."
          gh release upload "$GITHUB_REF_NAME" dist/*
