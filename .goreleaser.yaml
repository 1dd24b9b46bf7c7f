# hack/release.sh runs GoReleaser with this file. The compiler flags match the Makefile's, so that
# the builds share a cache.
version: 2
project_name: fairlead
dist: bin/goreleaser
env: [CGO_ENABLED=0]
snapshot:
  version_template: '{{ trimprefix .Env.VERSION "v" }}'

builds:
- id: fairlead
  main: ./cmd/fairlead
  binary: fairlead
  flags: [-tags=grpcnotrace]
  ldflags: &ldflags ["-s -X fairlead.dev/fairlead/internal/util/version.release=v{{ .Version }}"]
  targets: [linux_amd64, linux_arm64]
- id: fairlead-aws
  dir: providers/aws
  binary: fairlead-aws
  ldflags: *ldflags
  targets: [linux_amd64, linux_arm64]
- id: fairlead-haproxy
  main: ./providers/haproxy/cmd/fairlead-haproxy
  binary: fairlead-haproxy
  ldflags: *ldflags
  targets: [linux_amd64, linux_arm64]
- id: fairlead-bootstrap
  dir: bootstrap
  binary: fairlead-bootstrap
  ldflags: *ldflags
  targets: [linux_amd64, linux_arm64]
- id: kubectl-fairlead
  main: ./cmd/kubectl-fairlead
  binary: kubectl-fairlead
  ldflags: *ldflags
  targets: [linux_amd64, linux_arm64, darwin_amd64, darwin_arm64, windows_amd64]

archives:
- &archive
  id: fairlead
  ids: [fairlead]
  name_template: "{{ .Binary }}-v{{ .Version }}-{{ .Os }}-{{ .Arch }}"
  files: [LICENSE]
  # Root must own a program that root unpacks.
  builds_info: {owner: root, group: root}
- {<<: *archive, id: fairlead-aws, ids: [fairlead-aws]}
- {<<: *archive, id: fairlead-haproxy, ids: [fairlead-haproxy]}
- {<<: *archive, id: fairlead-bootstrap, ids: [fairlead-bootstrap]}
- {<<: *archive, id: kubectl-fairlead, ids: [kubectl-fairlead]}

sboms:
- artifacts: archive
  env: [SYFT_CHECK_FOR_APP_UPDATE=false]

checksum:
  name_template: checksums.txt
  extra_files:
  - glob: bin/release-work/files/*

signs:
- artifacts: checksum
  cmd: cosign
  signature: ${artifact}.sigstore.json
  args: [sign-blob, --yes, "--bundle=${signature}", "${artifact}"]

krews:
- name: fairlead
  ids: [kubectl-fairlead]
  url_template: "{{ .Env.DOWNLOAD_URL }}/{{ .ArtifactName }}"
  homepage: '{{ envOrDefault "HOMEPAGE" "" }}'
  short_description: Operate Fairlead load balancers
  description: Joins clusters to a Fairlead hub, shows its status, and explains why a load balancer does not work.
  skip_upload: true

release:
  disable: '{{ ne (envOrDefault "GITHUB_RELEASE" "") "true" }}'
  prerelease: auto
  # A release is a draft until it is complete. Another run continues the draft, but never a published release.
  use_existing_draft: true
  replace_existing_artifacts: true
  extra_files:
  - glob: bin/release-work/files/*
  - {glob: bin/goreleaser/krew/fairlead.yaml, name_template: krew.yaml}
