# Holds the manager's ServiceAccount and the Leases of managers and proxies.
apiVersion: v1
kind: Namespace
metadata:
  name: fairlead-system
  labels:
    pod-security.kubernetes.io/enforce: restricted
---
# Holds one ServiceAccount per proxy. Do not use it for anything else: every ServiceAccount in it has
# proxy permissions.
apiVersion: v1
kind: Namespace
metadata:
  name: fairlead-proxies
