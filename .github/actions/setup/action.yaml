name: Set up the runner
description: Frees disk space for the build cache, and installs Go and micromamba.
runs:
  using: composite
  steps:
  - shell: bash
    run: sudo rm -rf /usr/local/lib/android /usr/local/.ghcup /usr/share/{dotnet,swift} /opt/hostedtoolcache/CodeQL
  - uses: actions/setup-go@v6
    with:
      # go.mod names the oldest version, which lacks the security fixes.
      go-version: 1.26.x
      check-latest: true
      cache: false
  - uses: mamba-org/setup-micromamba@v2
    with:
      micromamba-binary-path: ${{ runner.temp }}/micromamba/micromamba
      init-shell: none
  - shell: bash
    run: sudo install "$RUNNER_TEMP/micromamba/micromamba" /usr/local/bin
