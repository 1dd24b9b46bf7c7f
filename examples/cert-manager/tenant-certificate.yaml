# A wildcard certificate for the hostnames of the Tenant prod-eu. Apply it to a hub that runs cert-manager.
# The tenant cluster gets neither the key nor the credentials for DNS.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: default
  # The Tenant's namespace in the hub.
  namespace: prod-eu
spec:
  # Proxies read only the Secret with this name.
  secretName: fairlead-default-certificate
  dnsNames: ["*.prod-eu.lb.example.com"]
  # An ACME server issues a wildcard only after a DNS-01 challenge.
  issuerRef: {kind: ClusterIssuer, name: letsencrypt-dns}
