apiVersion: fairlead.dev/v1alpha1
kind: DNSZone
metadata: {name: full-tsig}
spec:
  zone: example.com
  ownerID: hub-1
  allow: [{namespaces: [a], names: ["*.{namespace}.example.com"]}]
  ttl: 30
  resolver: 192.0.2.53:53
  certificateIssuer: {name: acme, kind: Issuer, group: cert-manager.io}
  rfc2136: {server: "ns.example.com:53", tsig: {keyName: k, algorithm: hmac-sha512, secretRef: {name: s, key: k}}}
status:
  observedGeneration: 1
  conditions: [{type: Ready, status: "True", reason: Ready, message: m, lastTransitionTime: "2026-01-02T03:04:05Z", observedGeneration: 1}]
---
apiVersion: fairlead.dev/v1alpha1
kind: DNSZone
metadata: {name: full-gss}
spec:
  zone: example.com
  ownerID: hub-1
  allow: []
  rfc2136: {server: "ns.example.com:53", gssTSIG: {realm: EXAMPLE.COM, kdc: "kdc.example.com:88", username: u, passwordSecretRef: {name: s, key: k}}}
---
apiVersion: fairlead.dev/v1alpha1
kind: DNSZone
metadata: {name: full-powerdns}
spec: {zone: example.com, ownerID: hub-1, allow: [], powerDNS: {url: "https://pdns.example.com", apiKeySecretRef: {name: s, key: k}, caBundle: pem}}
---
apiVersion: fairlead.dev/v1alpha1
kind: DNSZone
metadata: {name: full-route53}
spec: {zone: example.com, ownerID: hub-1, allow: [], route53: {hostedZoneID: Z1, roleARN: arn, externalID: x}}
---
apiVersion: fairlead.dev/v1alpha1
kind: DNSZone
metadata: {name: full-external}
spec: {zone: example.com, ownerID: hub-1, allow: [], externalDNS: {labels: {a: b}}}
---
apiVersion: fairlead.dev/v1alpha1
kind: DNSRecord
metadata: {name: api.example.com}
spec: {host: api.example.com, zoneName: example, targets: [192.0.2.7], source: {kind: Route, namespace: a, name: b, originNamespace: c}, alternate: true}
status:
  observedGeneration: 1
  certificate: {issueTime: "2026-01-02T03:04:05Z", notAfter: "2026-04-02T03:04:05Z", outdatedMachines: [m]}
  conditions: [{type: Published, status: "True", reason: Published, message: m, lastTransitionTime: "2026-01-02T03:04:05Z", observedGeneration: 1}]
