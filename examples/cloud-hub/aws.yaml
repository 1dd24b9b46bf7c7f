# Chart values for Network Load Balancers of the AWS Load Balancer Controller. Not run on AWS.
externalLoadBalancer:
  enabled: true
  loadBalancerClass: service.k8s.aws/nlb
  annotations:
    service.beta.kubernetes.io/aws-load-balancer-scheme: internet-facing
    service.beta.kubernetes.io/aws-load-balancer-nlb-target-type: instance
    # A zone can be without a proxy.
    service.beta.kubernetes.io/aws-load-balancer-attributes: load_balancing.cross_zone.enabled=true
    # The second attribute keeps the open connections of a draining proxy.
    service.beta.kubernetes.io/aws-load-balancer-target-group-attributes: >-
      preserve_client_ip.enabled=true,target_health_state.unhealthy.connection_termination.enabled=false
  clientAddress: Preserved
  # Two failed checks take 20 seconds. The rest is a margin.
  deregistrationSeconds: 60
