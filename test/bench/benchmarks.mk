# The benchmarks beside "make bench". README.md describes them.
.PHONY: bench-aws bench-capi bench-fleet bench-dataplane bench-failover bench-tunnel bench-http bench-replace

# Measure the AWS calls and memory of 200 idle load balancers; takes 10 minutes.
bench-aws: kube moto helm aws-provider
	go -C providers/aws/test test -tags long -count=1 -timeout 45m -run '^$$' -bench Idle -benchtime 1x .

# Measure failed requests during control plane changes, the time to an endpoint, and scaling to 100 Clusters (needs root).
bench-capi: build kube capi
	@hack/deps.sh nft
	go -C test/real/capi test -tags long -count=1 -parallel 2 -timeout 90m -v -run TestScenarios -bench . -benchtime 1x . -all -every 20ms

bench-fleet: QUICK = $(filter -quick,$(ARGS))
# Measure 1,000 tenants in 10 pools, 100 hub nodes and 5,000 HTTPS hosts (needs root); ARGS=-quick uses small sizes.
bench-fleet: build kube envoy contour
	@hack/deps.sh nft ip nginx wrk
	@test/bench/http/baseline.sh
	@export PATH="$$PATH:/usr/sbin:/sbin"; status=0; \
	go run ./test/bench/hub -fleet -results bin/bench-fleet.json $(ARGS) || status=1; \
	go run ./test/bench/hub -nodes || status=1; \
	go run ./test/bench/hub -bindings $(QUICK) || status=1; \
	go run ./test/bench/http -parts https,httproute,throughput $(QUICK) || status=1; \
	go run ./test/bench/dataplane -only connections $(QUICK) || status=1; \
	exit $$status

# Compare the data planes with plain nftables, kube-proxy and HAProxy (needs root); takes about 30 minutes, or 3 with ARGS=-quick.
bench-dataplane: kube kube-proxy
	@hack/deps.sh nft iptables haproxy
	PATH="$$PATH:/usr/sbin:/sbin" go run ./test/bench/dataplane $(ARGS)

# Measure failover beside keepalived and MetalLB, and the cost of the relay (needs root); takes 90 minutes.
bench-failover: build kube envoy metallb-speaker
	@hack/deps.sh nft ip conntrack bird keepalived haproxy
	go run ./test/bench/failover $(ARGS); one=$$?; go run ./test/bench/dataplane -only relay && exit $$one

# Measure the tunnel beside the routed path and ssh -R (needs root); ARGS=-quick uses small sizes.
bench-tunnel: build kube envoy
	@hack/deps.sh nft ip ssh
	@test -x /usr/sbin/sshd || { echo "install openssh-server; this target does not, because the package starts a server" >&2; exit 1; }
	PATH="$$PATH:/usr/sbin:/sbin" go run ./test/bench/tunnel $(ARGS)

# Measure Ingresses and Gateways beside plain Envoy, Contour, Traefik and nginx (needs root); takes up to 35 minutes, or 5 with ARGS=-quick; ARGS=-isolation measures only a noisy tenant and the checks.
bench-http: build kube envoy contour traefik
	@hack/deps.sh ip nft nginx wrk h2load valgrind
	@test/bench/http/baseline.sh
	PATH="$$PATH:/usr/sbin:/sbin" go run ./test/bench/http $(ARGS)

# Measure the replacement of a cluster with 300 Services and 300 Ingresses.
bench-replace: build kube
	go run ./test/bench/replace $(ARGS)
