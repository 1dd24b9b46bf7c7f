name: Set up the runner
description: Frees disk space for the build cache, and installs Go and micromamba.
runs:
  using: composite
  steps:
  - shell: bash
    run: sudo rm -rf /usr/local/lib/android /usr/local/.ghcup /usr/share/{dotnet,swift} /opt/hostedtoolcache/CodeQL
  - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
    with:
      # go.mod names the oldest version, which lacks the security fixes.
      go-version: 1.27.x
      check-latest: true
      cache: false
  - uses: mamba-org/setup-micromamba@add3a49764cedee8ee24e82dfde87f5bc2914462 # v2.0.7
    with:
      micromamba-binary-path: ${{ runner.temp }}/micromamba/micromamba
      init-shell: none
  - shell: bash
    run: sudo install "$RUNNER_TEMP/micromamba/micromamba" /usr/local/bin
