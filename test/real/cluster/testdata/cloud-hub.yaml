# Chart values that make the hub a full tenant, and save time.
ingress: {enabled: true}
envoy: {shutdownTimeoutSeconds: 10}
manager: {replicas: 1}
agent: {replicas: 1}
