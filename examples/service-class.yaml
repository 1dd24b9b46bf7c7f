# A class that uses Services in the hub instead of Fairlead's proxies. Apply to the hub.
# A tenant's Service selects it with loadBalancerClass: fairlead.dev/hub.
# Requires config/rbac/service-backend.
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata:
  name: hub
spec:
  # A cluster IP is reachable only inside the hub. Use type LoadBalancer if the hub runs MetalLB
  # or a cloud controller.
  service: {type: ClusterIP}
