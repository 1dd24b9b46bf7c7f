# Chart values for the Standard Load Balancer of cloud-provider-azure, as in AKS. Not run on Azure.
externalLoadBalancer:
  enabled: true
  annotations:
    # In minutes. The default is 4.
    service.beta.kubernetes.io/azure-load-balancer-tcp-idle-timeout: "30"
  clientAddress: Preserved
  mixedProtocols: true
