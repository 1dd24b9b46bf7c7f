package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/test/bench/report"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/cert"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const replicas = 4

func (b *bench) changes() {
	b.start("changes")
	host, address := hostname("shop"), b.address()
	plain, secure := fmt.Sprintf("http://%s:%d/", address, httpPort), fmt.Sprintf("%s:%d", address, httpsPort)
	urls := []string{plain, "https://" + secure + "/"}
	b.deploy("blue", 0)
	b.deploy("green", 0)
	b.expose("first", "blue")
	b.applyCertificate(host)
	must(b.applyIngress("shop", "first", "shop"))
	for _, url := range urls {
		b.await(url, host)
	}
	b.sleep(time.Second)

	b.addFailures("route changes", false, urls, func() {
		for i, app := range []string{"green", "blue", "green", "blue"} {
			service := fmt.Sprint(app, "-", i) // Each Service needs a new node port.
			b.expose(service, app)
			must(errors.Join(b.applyIngress("shop", service, "shop"), b.applyIngress(service, service, "shop")))
			b.awaitApp(plain, host, app)
		}
	})
	b.addFailures("certificate rotation", false, urls, func() {
		for range 5 {
			want := b.applyCertificate(host)
			b.until("the new certificate", func(context.Context) error {
				conn, err := tls.Dial("tcp", secure, &tls.Config{ServerName: host, InsecureSkipVerify: true})
				if err != nil {
					return err
				}
				defer conn.Close()
				if !slices.Equal(conn.ConnectionState().PeerCertificates[0].Raw, want) {
					return errors.New("got the previous certificate")
				}
				return nil
			})
		}
	})
	b.addFailures("Pod rollout", false, urls, func() { b.deploy("blue", 1) })
	b.addFailures("node drain", false, urls, func() { b.drain(b.tenant.Nodes()[0].Name) })
	b.addFailures("fairlead proxy restarted, then killed", false, urls, func() {
		// A new Ingress proves that the new process has configured Envoy.
		p, configure := b.Proxies[0].Component, func(name string) {
			must(b.applyIngress(name, "first", ""))
			b.await(plain, hostname(name))
		}
		must(p.Restart(b.ctx))
		configure("restarted")
		p.DisableRestart()
		must(errors.Join(p.Process.Kill(), p.Start()))
		configure("killed")
	})
	b.addFailures("control: Envoy killed", true, urls, func() {
		must(errors.Join(b.envoy.Kill(), b.envoy.Start()))
		b.await(plain, host)
	})
}

// awaitApp returns once a Pod of app answers.
func (b *bench) awaitApp(url, host, app string) {
	b.until("a response from "+app, func(ctx context.Context) error {
		if body, err := post(ctx, newClient(host, false), url, host); !strings.Contains(body, `"`+app+"-") {
			return fmt.Errorf("got %q and error %v", body, err)
		}
		return nil
	})
}

// addFailures sends requests until event has ended and there were enough. Each URL has four clients
// with keep-alive and one without. A control must fail.
func (b *bench) addFailures(name string, control bool, urls []string, event func()) {
	var mu sync.Mutex
	var sent, failed int
	var first error
	var clients sync.WaitGroup
	ctx, stop := context.WithCancel(b.ctx)
	defer stop()
	for i := range 5 * len(urls) {
		clients.Go(func() {
			c := newClient(hostname("shop"), i >= len(urls))
			defer c.CloseIdleConnections()
			for tick := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-tick {
				_, err := post(b.ctx, c, urls[i%len(urls)], hostname("shop"))
				mu.Lock()
				sent++
				if err != nil {
					failed, first = failed+1, cmp.Or(first, err)
				}
				mu.Unlock()
			}
		})
	}
	b.sleep(time.Second)
	event()
	b.sleep(time.Second)
	b.until("enough requests", func(context.Context) error {
		mu.Lock()
		defer mu.Unlock()
		if sent < b.requests && !control {
			return fmt.Errorf("sent only %d", sent)
		}
		return nil
	})
	stop()
	clients.Wait()
	if first != nil && !control {
		fmt.Fprintln(os.Stderr, "first failure:", first)
	}

	bounds := report.None()
	if control {
		bounds = report.Control(1)
	}
	b.results.AddFailures("failed requests: "+name, failed, sent, bounds, "")
}

// deploy returns when only Pods of the given revision exist. They have the recommended preStop hook.
func (b *bench) deploy(app string, revision int) {
	must(b.apply(b.tenant.Cluster, `{apiVersion: apps/v1, kind: Deployment, metadata: {name: %s}, spec: {replicas: %d, selector: {matchLabels: {app: %[1]s}}, template: {
  metadata: {labels: {app: %[1]s, revision: "%[3]d"}}, spec: {containers: [{name: echo, image: echo, lifecycle: {preStop: {sleep: {seconds: 5}}}}]}}}}`, app, replicas, revision))
	b.until("the rollout of "+app, func(context.Context) error {
		pods := b.pods(client.MatchingLabels{"app": app})
		if len(pods) != replicas || slices.ContainsFunc(pods, func(p v1.Pod) bool {
			return p.Labels["revision"] != fmt.Sprint(revision) || p.Status.Phase != v1.PodRunning
		}) {
			return errors.New("some Pods are old or not running")
		}
		return nil
	})
}

func (b *bench) pods(selector client.ListOption) []v1.Pod {
	list := &v1.PodList{}
	must(b.tenant.API.List(b.ctx, list, selector))
	return list.Items
}

func (b *bench) expose(service, app string) {
	must(b.apply(b.tenant.Cluster, `{apiVersion: v1, kind: Service, metadata: {name: %s}, spec: {selector: {app: %s}, ports: [{port: 80, targetPort: 8080}]}}`, service, app))
}

// applyCertificate puts a new certificate in the Secret "shop", and returns it in DER form.
func (b *bench) applyCertificate(host string) []byte {
	chain, key, err := cert.GenerateSelfSignedCertKey(host, nil, nil)
	must(err)
	must(b.apply(b.tenant.Cluster, `{apiVersion: v1, kind: Secret, metadata: {name: shop}, type: kubernetes.io/tls, stringData: {tls.crt: %q, tls.key: %q}}`, chain, key))
	leaf, _ := pem.Decode(chain)
	return leaf.Bytes
}

// drain disables and cordons a node, deletes its Pods, and turns it off when it has drained.
func (b *bench) drain(node string) {
	must(b.tenant.API.Patch(b.ctx, &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: node}}, client.RawPatch(types.MergePatchType,
		fmt.Appendf(nil, `{"metadata":{"annotations":{%q:"drained"}},"spec":{"unschedulable":true}}`, clusterv1.DisabledAnnotation))))
	onNode := client.MatchingFields{"spec.nodeName": node}
	for _, p := range b.pods(onNode) {
		must(b.tenant.API.Delete(b.ctx, &p))
	}
	b.until("the drain of "+node, func(ctx context.Context) error {
		if status, err := b.TargetStatus(ctx, b.tenant, node); status.State != "drained" || len(b.pods(onNode)) > 0 {
			return fmt.Errorf("the node has Pods, or status %v and error %v", status, err)
		}
		return nil
	})
	must(b.tenant.KillNode(b.ctx, node))
}
