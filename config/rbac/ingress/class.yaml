# To also serve Ingresses without a class, set the annotation
# ingressclass.kubernetes.io/is-default-class to "true".
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: fairlead
spec:
  controller: fairlead.dev/ingress
