# Fairlead. Two commands do everything: make demo and make test.
.DEFAULT_GOAL := help
.PHONY: help demo test test-e2e test-long bench-capi check generate bench bench-dataplane build kube metallb capi clusterctl components
# One set of build flags, so that all builds and tests share one compile cache.
export CGO_ENABLED := 0
BIG := GOGC=off GOMEMLIMIT=3GiB

help: ## Show this list
	@awk -F':.*## ' '/^[a-z0-9-]+:.*## /{printf "  make %-15s %s\n", $$1, $$2}' $(MAKEFILE_LIST)

demo: build kube ## A hub, two tenant clusters and two proxies on this machine; ARGS=--check runs a short tour and exits
	$(BIG) go build -ldflags=-s -o bin/fairlead-demo ./cmd/fairlead-demo
	bin/fairlead-demo $(ARGS)

test: build kube ## Unit and API server tests; needs no root
	@hack/test.sh unit

# hack/test.sh lists the parts of these two tiers and builds what each part needs.
test-e2e: ## As root: end-to-end tests and the race detector; select with RUN=<pattern> or PART=<name>
	@RUN='$(value RUN)' hack/test.sh e2e

test-long: ## As root: fault, limit, upgrade, Cluster API and simulation tests; select with RUN or PART
	@RUN='$(value RUN)' hack/test.sh long

bench-capi: build kube capi ## As root: what clients of such control planes lose, with hooks and without, by data plane; and a hundred Clusters at once
	@hack/deps.sh nft
	go -C test/capi test -tags long -count=1 -parallel 2 -timeout 90m -v -run TestScenarios -bench . -benchtime 1x . -all -every 20ms

check: plugins ## Run linters, and verify that go.mod and generated files are up to date
	@for m in . api test/capi; do go -C $$m mod tidy -diff || exit; done
	go run ./hack/lint
	go run ./hack/crdgen -check
	@hack/lint.sh
	$(BIG) go -C hack/kube vet ./...
	go -C hack/image vet .

.PHONY: plugins
PLATFORMS ?= linux/amd64 darwin/arm64 windows/amd64
plugins: ## Build kubectl-fairlead in bin/<os>/<arch> for PLATFORMS
	for p in $(PLATFORMS); do GOOS=$${p%/*} GOARCH=$${p#*/} $(BIG) go build -ldflags=-s -o bin/$$p/ ./cmd/kubectl-fairlead || exit; done

generate: ## Generate deep copy functions, CRDs, and the API and command references
	go run ./hack/crdgen
	$(BIG) go test -count=1 -vet=off ./cmd/fairlead -run TestCLIReference -update

bench: build kube ## The figures, each beside a plain echo on the same servers: of one tenant, then of fifty with 10,000 LoadBalancers
	@test "$$(id -u)" != 0 || hack/deps.sh nft
	PATH="$$PATH:/usr/sbin:/sbin" go run ./test/bench $(ARGS); one=$$?; go run ./test/bench -scale $(ARGS) && exit $$one

bench-dataplane: ## As root, with nft and haproxy: the data planes beside none, rules by hand and HAProxy; a quarter of an hour, ARGS=-quick two minutes
	@hack/deps.sh nft haproxy
	go run ./test/bench-dataplane $(ARGS)

build: ## bin/fairlead
	@mkdir -p bin
	$(BIG) go build -ldflags=-s -o bin/fairlead ./cmd/fairlead

.PHONY: image cluster-images clusters
IMAGE ?= fairlead:latest
ARCH ?= $(shell go env GOHOSTARCH)
image: ## bin/fairlead.tar: the container image, built without a container engine; IMAGE=<name> ARCH=<arch> PUSH=true
	GOOS=linux GOARCH=$(ARCH) $(BIG) go build -ldflags=-s -o bin/rootfs/fairlead ./cmd/fairlead
	go build -C hack/image -o ../../bin/image .
	chmod 755 bin/rootfs/fairlead
	tar -C bin/rootfs -cf - fairlead | bin/image -o bin/fairlead.tar -tag $(IMAGE) -arch $(ARCH) \
		-entrypoint /fairlead -user 65532:65532 -push=$(or $(PUSH),false)

cluster-images: build image
	@test/cluster/build.sh

CLUSTERS ?= hub=1 prod-eu=2
clusters: cluster-images ## As root: a shell with empty kubeadm clusters on this machine; CLUSTERS="<name>=<nodes> ..."
	@go run ./test/cluster/shell $(CLUSTERS)

kube: ## bin/kube: etcd, kube-apiserver, controllers and hollow nodes, for demo and tests
	@hack/kube/build.sh bin/kube

metallb: ## bin/metallb: MetalLB's controller, a hub's Services for tests
	@hack/metallb/build.sh bin/metallb

capi: ## bin/capi: Cluster API's controllers, for tests; with an empty build cache 13 minutes of CPU time
	@hack/capi/build.sh bin/capi

clusterctl: ## bin/clusterctl: Cluster API's command, for tests
	@hack/clusterctl/build.sh bin/clusterctl

# The version of the release; metadata.yaml must have its series.
VERSION ?= v0.1.0
components: ## What clusterctl init --addon fairlead installs, as a repository on disk: bin/clusterctl/repository; VERSION=v0.1.0
	go run ./hack/components -version=$(VERSION)
