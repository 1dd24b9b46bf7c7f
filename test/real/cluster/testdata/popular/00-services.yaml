# The Services of all manifests. TestPopularIngresses adds their Pods, which run `testpod apps`, and the Secrets.
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: backend}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: v1
kind: Service
metadata: {name: api}
spec: {selector: {app: backend}, ports: [{port: 80, targetPort: 8081}]}
---
apiVersion: v1
kind: Service
metadata: {name: aux}
spec: {selector: {app: backend}, ports: [{port: 80, targetPort: 8082}]}
---
apiVersion: v1
kind: Service
metadata: {name: grpc}
spec: {selector: {app: backend}, ports: [{port: 80, targetPort: 8083}]}
---
apiVersion: v1
kind: Service
metadata: {name: tls}
spec: {selector: {app: backend}, ports: [{port: 443, targetPort: 8443}]}
