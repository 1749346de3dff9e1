name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: 1.100.1

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      # The upgrade needs the commit of the previous release.
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/languages
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/release

  build:
    strategy:
      fail-fast: false
      matrix:
        # A binary that is linked against a newer glibc does not start on Debian 12 or RHEL 9.
        include:
          - { architecture: amd64, runner: ubuntu-22.04 }
          - { architecture: arm64, runner: ubuntu-22.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component llvm-tools
      - name: Compare the tag with the version
        run: |
          version=$(cargo pkgid -p odradek | sed 's/.*[#@]//')
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "the tag is $GITHUB_REF_NAME, but Cargo.toml has version $version" >&2
            exit 1
          fi
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/dist-tools
      - name: Compile without a trained profile
        if: matrix.architecture == 'arm64'
        run: |
          binary=$(cli/dist/compile --untrained)
          echo "ODRADEK_BIN=$binary" >>"$GITHUB_ENV"
      - run: cli/dist/build dist
      - run: sudo env "PATH=$PATH:$HOME/.odradek-helm/bin" cli/dist/test dist
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.architecture }}
          path: dist

  # Jobs of their own, so that no dependency's build script runs with the permission to write.
  draft:
    needs: [checks, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          path: dist
      - run: |
          cat dist/*/SHA256SUMS >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" dist/*/odradek* SHA256SUMS --draft --verify-tag --generate-notes
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}

  image:
    needs: [checks, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      packages: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          path: dist
      - name: Push both images under one name
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          for architecture in amd64 arm64; do
            archive=dist/$architecture/odradek-${GITHUB_REF_NAME#v}-$architecture.oci.tar
            skopeo copy "oci-archive:$archive" "docker://$image-$architecture"
          done
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
        env:
          TOKEN: ${{ github.token }}
