# The name of this file is part of the identity that users verify.
# docs/releasing.md lists the settings of the repository on which this workflow relies.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
concurrency: release-${{ github.ref }}
env:
  # The image of config/proxy-envoy/envoy.yaml, followed by its digest. A release fails without it.
  ENVOY_IMAGE: ""
  # The oldest commit whose long test results count. By default, that is the last one that changed more than those results.
  CANDIDATE: ""
jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      actions: read # the environment's rules
      contents: read
    steps:
    - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
      with: {persist-credentials: false, fetch-depth: 0}
    - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
      with: {go-version: 1.27.x, cache: false}
    - run: SINCE="$CANDIDATE" hack/release-check.sh
    # GitHub would create a missing environment without any protection.
    - name: Check that a release needs approval
      run: |
        if ! gh api "repos/$GITHUB_REPOSITORY/environments/release" | jq -e 'any(.protection_rules[]?; .type == "required_reviewers")'; then
          echo 'the environment "release" has no required reviewers; see docs/releasing.md' >&2
          exit 1
        fi
      env:
        GH_TOKEN: ${{ github.token }}
  test:
    needs: check
    uses: ./.github/workflows/ci.yaml
  scan:
    needs: check
    uses: ./.github/workflows/vulnerabilities.yaml
  # Installers run code that has no checksum in this repository, so they run in a job that cannot publish or sign.
  tools:
    needs: check
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    outputs:
      go: ${{ steps.go.outputs.version }}
    steps:
    - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
      with: {persist-credentials: false}
    - uses: ./.github/actions/setup
    - run: make release-tools
    - uses: actions/upload-artifact@b7c566a772e6b6bfb58ed0dc250532a479d7789f # v6.0.0
      with: {name: tools, path: bin/tools, if-no-files-found: error}
    - id: go
      run: echo "version=$(go env GOVERSION)" >>"$GITHUB_OUTPUT"
  publish:
    needs: [test, scan, tools]
    environment: release
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    permissions:
      contents: write # the GitHub release
      packages: write # images and charts
      id-token: write # keyless signatures
    steps:
    - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
      with: {persist-credentials: false, fetch-depth: 0}
    - name: Free disk space for the build cache
      run: sudo rm -rf /usr/local/lib/android /usr/local/.ghcup /usr/share/{dotnet,swift} /opt/hostedtoolcache/CodeQL
    # The release takes only the programs from this directory whose checksums it knows.
    - uses: actions/download-artifact@37930b1c2abaa49bbe596cd826c3c89aef350131 # v7.0.0
      with:
        name: tools
        path: ${{ runner.temp }}/tools
    - run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GITHUB_TOKEN"
      env:
        GITHUB_TOKEN: ${{ github.token }}
    - run: make release VERSION="$GITHUB_REF_NAME" REGISTRY="ghcr.io/${GITHUB_REPOSITORY,,}" SIGN=keyless GITHUB_RELEASE=true
      env:
        GITHUB_TOKEN: ${{ github.token }}
        HOMEPAGE: ${{ github.server_url }}/${{ github.repository }}
        DOWNLOAD_URL: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}
        RELEASE_TOOLS: ${{ runner.temp }}/tools
        # The runner's Go downloads this version, and verifies it with Go's checksum database.
        GOTOOLCHAIN: ${{ needs.tools.outputs.go }}
