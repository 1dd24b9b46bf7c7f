# Builds the binaries for "make release", which sets VERSION. The flags match the Makefile's, so
# that the builds share a cache.
version: 2
project_name: fairlead
dist: bin/goreleaser
env: [CGO_ENABLED=0]
snapshot:
  version_template: "{{ .Env.VERSION }}"
builds:
- id: fairlead
  main: ./cmd/fairlead
  binary: "out/fairlead-{{ .Version }}-{{ .Os }}-{{ .Arch }}"
  no_unique_dist_dir: true
  flags: [-tags=grpcnotrace]
  ldflags: &ldflags ["-s -X fairlead.dev/fairlead/internal/version.release={{ .Version }}"]
  targets: [linux_amd64, linux_arm64]
- id: fairlead-aws
  dir: providers/aws
  binary: "out/fairlead-aws-{{ .Version }}-{{ .Os }}-{{ .Arch }}"
  no_unique_dist_dir: true
  ldflags: *ldflags
  targets: [linux_amd64, linux_arm64]
- id: fairlead-haproxy
  main: ./providers/haproxy/cmd/fairlead-haproxy
  binary: "out/fairlead-haproxy-{{ .Version }}-{{ .Os }}-{{ .Arch }}"
  no_unique_dist_dir: true
  ldflags: *ldflags
  targets: [linux_amd64, linux_arm64]
- id: kubectl-fairlead
  main: ./cmd/kubectl-fairlead
  binary: "out/kubectl-fairlead-{{ .Version }}-{{ .Os }}-{{ .Arch }}"
  no_unique_dist_dir: true
  ldflags: *ldflags
  targets: [linux_amd64, linux_arm64, darwin_arm64, windows_amd64]
- id: fairlead-bootstrap
  dir: bootstrap
  binary: "out/fairlead-bootstrap-{{ .Version }}-{{ .Os }}-{{ .Arch }}"
  no_unique_dist_dir: true
  ldflags: *ldflags
  targets: [linux_amd64, linux_arm64]
