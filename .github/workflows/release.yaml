# The name of this file is part of the identity that users verify.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
concurrency: release-${{ github.ref }}
jobs:
  test:
    uses: ./.github/workflows/ci.yaml
  scan:
    uses: ./.github/workflows/vulnerabilities.yaml
  publish:
    needs: [test, scan]
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    permissions:
      contents: write # the GitHub release
      packages: write # images and charts
      id-token: write # keyless signatures
    steps:
    - uses: actions/checkout@v5
      with: {persist-credentials: false, fetch-depth: 0}
    - uses: ./.github/actions/setup
    - uses: docker/login-action@v3
      with:
        registry: ghcr.io
        username: ${{ github.actor }}
        password: ${{ github.token }}
    - run: make release VERSION="$GITHUB_REF_NAME" REGISTRY="ghcr.io/${GITHUB_REPOSITORY,,}" SIGN=keyless GITHUB_RELEASE=true
      env:
        GITHUB_TOKEN: ${{ github.token }}
        HOMEPAGE: ${{ github.server_url }}/${{ github.repository }}
        DOWNLOAD_URL: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}
