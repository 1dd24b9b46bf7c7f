# A web server that replies with the client's address. See docs/guides/preserve-client-addresses.md.
apiVersion: v1
kind: ConfigMap
metadata:
  name: whoami
  namespace: default
data:
  nginx.conf: |
    pid /tmp/nginx.pid;
    events {}
    http {
      access_log off;
      client_body_temp_path /tmp/body;
      fastcgi_temp_path /tmp/fastcgi;
      proxy_temp_path /tmp/proxy;
      scgi_temp_path /tmp/scgi;
      uwsgi_temp_path /tmp/uwsgi;

      server {
        listen 8080;
        return 200 "Your address is $remote_addr\n";
      }
      server {
        listen 8081 proxy_protocol;
        # Any client in this range can claim any address. Narrow it to your proxies.
        set_real_ip_from 10.0.0.0/8;
        real_ip_header proxy_protocol;
        return 200 "Your address is $remote_addr\n";
      }
    }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: whoami
  namespace: default
spec:
  selector:
    matchLabels: {app: whoami}
  template:
    metadata:
      labels: {app: whoami}
    spec:
      tolerations:
      - {key: node-role.kubernetes.io/control-plane, effect: NoSchedule}
      securityContext: {runAsNonRoot: true, runAsUser: 101, runAsGroup: 101, seccompProfile: {type: RuntimeDefault}}
      containers:
      - name: nginx
        image: nginx:1.28-alpine
        securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
        command: [nginx, -c, /config/nginx.conf, -e, stderr, -g, "daemon off;"]
        ports:
        - {name: http, containerPort: 8080}
        - {name: proxied, containerPort: 8081}
        readinessProbe: {httpGet: {port: http}, periodSeconds: 2}
        volumeMounts:
        - {name: config, mountPath: /config}
        - {name: tmp, mountPath: /tmp}
      volumes:
      - {name: config, configMap: {name: whoami}}
      - {name: tmp, emptyDir: {}}
---
apiVersion: v1
kind: Service
metadata:
  name: whoami
  namespace: default
spec:
  type: LoadBalancer
  # With the default policy, Cluster, kube-proxy replaces the client's address.
  externalTrafficPolicy: Local
  selector: {app: whoami}
  ports:
  - {name: http, port: 80, targetPort: http}
