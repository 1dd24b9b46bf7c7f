# Chart values for the passthrough Network Load Balancers of GKE Standard. Not run on GCP.
externalLoadBalancer:
  enabled: true
  annotations:
    # Use a backend service instead of a target pool. Remove this outside GKE.
    cloud.google.com/l4-rbs: enabled
  clientAddress: Preserved
