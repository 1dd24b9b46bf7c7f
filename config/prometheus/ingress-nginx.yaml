# Recording rules that give the traffic metrics of Ingresses the names and labels of ingress-nginx, so that existing
# dashboards, alerts and Flagger keep working. Add this file to rule_files of the Prometheus that scrapes the agent.
# docs/guides/migrate-ingress-nginx.md lists what differs.
groups:
- name: fairlead-ingress-nginx
  interval: 15s # Flagger computes its rates over one minute.
  rules:
  - record: fairlead:ingress:name
    expr: >-
      label_replace(label_replace(
        group by (namespace, name) (fairlead_http_request_duration_seconds_count{kind="Ingress"}),
      "ingress", "$1", "name", "(.+)"), "exported_namespace", "$1", "namespace", "(.+)")

  # ingress-nginx counts the requests of a canary for its main Ingress, with the label canary. Flagger names the
  # canary of the Ingress shop "shop-canary".
  - record: fairlead:ingress:labels
    expr: >-
      (
        label_replace(label_replace(
          fairlead:ingress:name{name=~".+-canary"},
        "canary", "$1", "name", "(.+)"), "ingress", "$1", "name", "(.+)-canary")
        and on (namespace, ingress) fairlead:ingress:name
      )
      or on (namespace, name) fairlead:ingress:name

  # Fairlead counts classes of status codes, so all errors of a server appear as 500.
  - record: nginx_ingress_controller_requests
    expr: >-
      label_replace(fairlead_http_requests_total{kind="Ingress"}, "status", "${1}00", "code", "(.)xx")
      * on (namespace, name) group_left (ingress, canary, exported_namespace) fairlead:ingress:labels

  - record: nginx_ingress_controller_request_duration_seconds_bucket
    expr: >-
      fairlead_http_request_duration_seconds_bucket{kind="Ingress"}
      * on (namespace, name) group_left (ingress, canary, exported_namespace) fairlead:ingress:labels
  - record: nginx_ingress_controller_request_duration_seconds_sum
    expr: >-
      fairlead_http_request_duration_seconds_sum{kind="Ingress"}
      * on (namespace, name) group_left (ingress, canary, exported_namespace) fairlead:ingress:labels
  - record: nginx_ingress_controller_request_duration_seconds_count
    expr: >-
      fairlead_http_request_duration_seconds_count{kind="Ingress"}
      * on (namespace, name) group_left (ingress, canary, exported_namespace) fairlead:ingress:labels

  # Fairlead has one duration. It also stands for the backend's part, which Flagger queries under these two names.
  - record: nginx_ingress_controller_response_duration_seconds_bucket
    expr: >-
      fairlead_http_request_duration_seconds_bucket{kind="Ingress"}
      * on (namespace, name) group_left (ingress, canary, exported_namespace) fairlead:ingress:labels
  - record: nginx_ingress_controller_response_duration_seconds_sum
    expr: >-
      fairlead_http_request_duration_seconds_sum{kind="Ingress"}
      * on (namespace, name) group_left (ingress, canary, exported_namespace) fairlead:ingress:labels
  - record: nginx_ingress_controller_response_duration_seconds_count
    expr: >-
      fairlead_http_request_duration_seconds_count{kind="Ingress"}
      * on (namespace, name) group_left (ingress, canary, exported_namespace) fairlead:ingress:labels
  - record: nginx_ingress_controller_ingress_upstream_latency_seconds_sum
    expr: >-
      fairlead_http_request_duration_seconds_sum{kind="Ingress"}
      * on (namespace, name) group_left (ingress, canary, exported_namespace) fairlead:ingress:labels
  - record: nginx_ingress_controller_ingress_upstream_latency_seconds_count
    expr: >-
      fairlead_http_request_duration_seconds_count{kind="Ingress"}
      * on (namespace, name) group_left (ingress, canary, exported_namespace) fairlead:ingress:labels
