# Start with "make demo" or "make test". "make help" lists the other targets.
.DEFAULT_GOAL := help
# All builds and tests use the same flags so that they share the build cache.
export CGO_ENABLED := 0
# BIG speeds up large builds by trading memory for less garbage collection.
BIG := GOGC=off GOMEMLIMIT=3GiB

# Stop before the first build, which would fail with compiler errors.
ifneq ($(filter demo test test-% soak bench%,$(MAKECMDGOALS)),)
ifneq ($(shell uname -s),Linux)
$(error The demo and the tests need Linux. Open this folder in its development container, as "macOS and Windows" in CONTRIBUTING.md describes)
endif
endif

.PHONY: demo test help test-integration test-e2e test-long soak long-parts check-results check ci conformance conformance-services bench cluster-images clusters build generate golden site site-serve dist gateway-api image aws-provider aws-image haproxy-image charts plugin plugins components bootstrap release vulncheck

##@ Start here

demo: build kube ## Run a hub, two tenant clusters and two proxies locally; ARGS=--check runs a short tour
	$(BIG) go build -ldflags=-s -o bin/fairlead-demo ./test/demo
	bin/fairlead-demo $(ARGS)

test: build kube ## Run the unit tests, and one scenario through the whole system
	@hack/test.sh unit

help: ## List the main targets
	@awk -F':.*## ' '/^##@ /{printf "\n%s\n", substr($$0, 5)} /^[a-z0-9-]+:.*## /{printf "  make %-18s %s\n", $$1, $$2}' Makefile

##@ Test

test-integration: build kube ## Run the other tests that need API servers
	@hack/test.sh integration

# test/parts.yaml lists the parts of these two tiers, and what each part needs.
test-e2e: ## Run the end-to-end tests (needs root); select with PART=<name> or RUN=<pattern>
	@RUN='$(value RUN)' hack/test.sh e2e

test-long: ## Run the long tests (needs root); select with BUDGET=45m, SINCE=<commit>, PART or RUN
	@RUN='$(value RUN)' hack/test.sh long

SEED ?= $(shell date +%s)
DURATION ?= 10m
# BINARY is the absolute path of another build of fairlead, such as that of an earlier commit.
soak: build kube envoy ## Apply random faults under traffic, and check the rules (needs root); accepts SEED and DURATION
	@hack/deps.sh nft ip conntrack bird pgrep
	PATH="$$PATH:/usr/sbin:/sbin" FAIRLEAD_SOAK_SEED=$(SEED) FAIRLEAD_SOAK_DURATION=$(DURATION) FAIRLEAD_SOAK_BINARY=$(BINARY) \
		go test -tags e2e -count=1 -vet=off -timeout 0 -v -run '^TestSoak$$' ./test/simulated/soak

long-parts: ## Show the parts of test-long with their last results; accepts SINCE, and FORMAT=json
	@go run ./hack/parts list -since '$(SINCE)' -format '$(or $(FORMAT),text)'

check-results: ## Fail unless every long part has passed at SINCE=<commit> or later
	@go run ./hack/parts check -since '$(SINCE)'

check: ## Run linters, and verify that go.mod and generated files are up to date
	@for m in . api bootstrap hack/thirdparty/conformance hack/thirdparty/kine hack/thirdparty/oauth2proxy providers/aws test/real/capi; do go -C $$m mod tidy -diff || exit; done
	go run ./hack/lint
	go run ./hack/crdgen -check
	@hack/lint.sh
	$(BIG) go -C test/framework/kube vet ./...
	go -C hack/image vet .
	command -v actionlint >/dev/null || PATH="$$PATH:$$(hack/thirdparty/conda.sh actionlint 1.7.12 actionlint)"; actionlint .github/workflows/*.yaml

ci: ## Run what CI runs: check, site, test, test-integration, the tour and, as root, test-e2e
	@.ci/run

ifeq ($(CHANNEL),experimental)
CONFORMANCE_PART := conformance-experimental
CONFORMANCE_REPORT := report-experimental.yaml
else
CONFORMANCE_PART := conformance
CONFORMANCE_REPORT := report.yaml
endif

# The suite also writes a report if its setup fails, so only a successful run updates the documentation.
# CHANNEL=experimental selects those CRDs. RUN=<pattern> selects tests, and writes no report.
conformance: ## Run the Gateway API conformance suite, and write its report (needs root)
	@FAIRLEAD_CONFORMANCE_RUN='$(value RUN)' \
		FAIRLEAD_CONFORMANCE_FLAGS='$(if $(value RUN),,-version $(VERSION) -report-output bin/conformance/$(CONFORMANCE_REPORT)) $(ARGS)' \
		RUN= PART=$(CONFORMANCE_PART) hack/test.sh long
	$(if $(value RUN),,install -D -m 644 bin/conformance/$(CONFORMANCE_REPORT) docs/conformance/$(CONFORMANCE_REPORT))

# Run Kubernetes' LoadBalancer tests and write their report (needs root); PLUGIN=cilium-ebpf selects the tenant's network; RUN=<pattern> selects tests and writes no report.
conformance-services: $(if $(PLUGIN),cilium)
	@FAIRLEAD_SERVICES_RUN='$(value RUN)' FAIRLEAD_SERVICES_PLUGIN=$(PLUGIN) RUN= PART=services hack/test.sh long
	$(if $(value RUN),,install -D -m 644 bin/services/report.txt docs/conformance/services$(addprefix -,$(PLUGIN)).txt)

bench: build kube ## Benchmark the hub; test/bench/README.md lists the other benchmarks
	@test "$$(id -u)" != 0 || hack/deps.sh nft
	PATH="$$PATH:/usr/sbin:/sbin" go run ./test/bench/hub $(ARGS); one=$$?; go run ./test/bench/hub -scale $(ARGS) && exit $$one

cluster-images: build dist envoy helm
	@test/real/cluster/build.sh

CLUSTERS ?= hub=1 prod-eu=2
# CLUSTERS has the form "<name>=<nodes>[:cilium|:cilium-ebpf|:nat] ...".
clusters: cluster-images $(if $(findstring :cilium,$(CLUSTERS)),cilium) ## Start local kubeadm clusters and open a shell (needs root); accepts CLUSTERS
	@go run ./test/real/cluster/shell $(CLUSTERS)

##@ Develop

build: ## Build bin/fairlead
	@mkdir -p bin
	$(BIG) go build -tags grpcnotrace -ldflags=-s -o bin/fairlead ./cmd/fairlead

generate: ## Generate deep copy functions, CRDs, and the API and command references
	go run ./hack/crdgen
	$(BIG) go test -count=1 -vet=off ./cmd/fairlead -run TestCLIReference -update

golden: ## Write the expected output of the cases in test/golden; review the difference
	go test -count=1 -vet=off ./internal/model/source/ingressnginx ./internal/agent/source/gateway ./internal/agent/source/ingress -run Golden -update
	go test -count=1 -vet=off ./internal/dataplane/layer7/envoy ./internal/dataplane/layer7/nginx -run Golden -update

site: ## Build the documentation site in bin/site, and check its links and search (needs Python and npm)
	@hack/site/build.sh

site-serve: site ## Build the site and serve it on 127.0.0.1:8000; accepts PORT
	python3 -m http.server --bind 127.0.0.1 --directory bin/site $(or $(PORT),8000)

##@ Distribute

dist: image plugin charts gateway-api ## Build the image, the kubectl plugin and the charts; accepts IMAGE=<name>, ARCH and PUSH=true

# Copy Gateway API's standard CRDs to bin/gateway-api, in the version that Fairlead is built with.
gateway-api:
	@go mod download sigs.k8s.io/gateway-api
	@rm -rf bin/gateway-api
	@mkdir -p bin/gateway-api
	@for file in "$$(go list -m -f '{{.Dir}}' sigs.k8s.io/gateway-api)"/config/crd/standard/*.yaml; do \
		cat "$$file" >"bin/gateway-api/$${file##*/}" || exit; \
	done

IMAGE ?= fairlead:latest
ARCH ?= $(shell go env GOHOSTARCH)
# Build the container image bin/fairlead.tar; accepts IMAGE=<name>, ARCH=<arch> and PUSH=true.
image:
	GOOS=linux GOARCH=$(ARCH) $(BIG) go build -tags grpcnotrace -ldflags=-s -o bin/rootfs/fairlead ./cmd/fairlead
	go build -C hack/image -o ../../bin/image .
	chmod 755 bin/rootfs/fairlead
	tar -C bin/rootfs -cf - fairlead | bin/image -o bin/fairlead.tar -tag $(IMAGE) -arch $(ARCH) \
		-entrypoint /fairlead -user 65532:65532 -push=$(or $(PUSH),false)

# Build bin/fairlead-aws for tests.
aws-provider:
	$(BIG) go build -C providers/aws -ldflags=-s -o ../../bin/fairlead-aws .

AWS_IMAGE ?= fairlead-aws:latest
# Build the AWS provider's image bin/fairlead-aws.tar; accepts AWS_IMAGE=<name>, ARCH and PUSH.
aws-image:
	GOOS=linux GOARCH=$(ARCH) $(BIG) go build -C providers/aws -ldflags=-s -o ../../bin/aws-build/fairlead-aws .
	go build -C hack/image -o ../../bin/image .
	chmod 755 bin/aws-build/fairlead-aws
	tar -C bin/aws-build -cf - fairlead-aws | bin/image -o bin/fairlead-aws.tar -tag $(AWS_IMAGE) -arch $(ARCH) \
		-entrypoint /fairlead-aws -user 65532:65532 -push=$(or $(PUSH),false)

HAPROXY_IMAGE ?= fairlead-haproxy:latest
# Build the HAProxy provider in bin/haproxy-build and its image bin/fairlead-haproxy.tar; accepts HAPROXY_IMAGE=<name>, ARCH and PUSH.
haproxy-image:
	GOOS=linux GOARCH=$(ARCH) $(BIG) go build -ldflags=-s -o bin/haproxy-build/ ./providers/haproxy/cmd/fairlead-haproxy
	go build -C hack/image -o ../../bin/image .
	chmod 755 bin/haproxy-build/fairlead-haproxy
	tar -C bin/haproxy-build -cf - fairlead-haproxy | bin/image -o bin/fairlead-haproxy.tar -tag $(HAPROXY_IMAGE) -arch $(ARCH) \
		-entrypoint /fairlead-haproxy -user 65532:65532 -push=$(or $(PUSH),false)

# Copy the Helm charts to bin/charts, without the symbolic links that Helm warns about.
charts:
	@rm -rf bin/charts
	@mkdir -p bin
	@cp -RL charts bin/charts
	@find bin/charts -name '*.go' -delete

# Build bin/kubectl-fairlead.
plugin:
	$(BIG) go build -ldflags=-s -o bin/ ./cmd/kubectl-fairlead

PLATFORMS ?= linux/amd64 darwin/arm64 windows/amd64
# Build kubectl-fairlead in bin/<os>/<arch> for PLATFORMS.
plugins:
	for p in $(PLATFORMS); do GOOS=$${p%/*} GOARCH=$${p#*/} $(BIG) go build -ldflags=-s -o bin/$$p/ ./cmd/kubectl-fairlead || exit; done

# config/clusterctl/metadata.yaml must list the release series (major.minor) of VERSION.
VERSION ?= v0.1.0
# Write the manifests for "clusterctl init --addon fairlead" to bin/clusterctl/repository; accepts VERSION.
components:
	go run ./hack/components -version=$(VERSION)

bootstrap: ## Build bin/fairlead-bootstrap
	$(BIG) go build -C bootstrap -ldflags=-s -o ../bin/fairlead-bootstrap .

# The default VERSION must not be published by accident.
release: ## Publish VERSION to REGISTRY, and write its files to bin/release; see docs/releasing.md
	@VERSION='$(if $(filter file,$(origin VERSION)),,$(VERSION))' $(BIG) hack/release.sh

vulncheck: ## Look for known vulnerabilities in the released modules; needs the Go vulnerability database
	@status=0; for m in . api bootstrap providers/aws; do \
		echo "module $$m"; go -C $$m run golang.org/x/vuln/cmd/govulncheck@v1.11.0 -tags grpcnotrace ./... || status=1; \
	done; exit $$status

include hack/thirdparty/targets.mk test/bench/benchmarks.mk
