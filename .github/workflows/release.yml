name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write
  packages: write

jobs:
  publish:
    # The program needs the glibc of the machine that builds it, or a later one.
    runs-on: ubuntu-22.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: make release
      - run: .ci/publish "$GITHUB_REF_NAME" "ghcr.io/$GITHUB_REPOSITORY_OWNER"
        env:
          GH_TOKEN: ${{ github.token }}
