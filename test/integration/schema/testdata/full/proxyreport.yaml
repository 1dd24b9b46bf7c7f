apiVersion: fairlead.dev/v1alpha1
kind: ProxyReport
metadata: {name: edge-1}
instanceID: b
rejected: [{loadBalancer: x, port: 80, protocol: TCP, problem: {field: f, reason: PortNotPermitted, message: m}}, {route: x, problem: {reason: NotSupported, message: m}}]
degraded: [{loadBalancer: x, port: 80, protocol: TCP, problem: {field: f, reason: NotSupported, message: m}}, {route: x, problem: {reason: NotSupported, message: m}}]
targets: [{targetGroup: nodes-0, groupUID: u, target: node-2, targetUID: v, address: 10.1.0.5, check: "HTTP:10256/healthz", state: Draining, message: m, openConnections: 4}]
addresses: [{name: 192.0.2.7, uid: u, state: Gone, openConnections: 1}]
addressClaims: [{address: 192.0.2.8, loadBalancer: x, ports: [TCP/80]}]
orphanedAddressClaims: [{namespace: lab, address: 192.0.2.9, loadBalancer: web, ports: [TCP/443]}]
unreachableConnectors: [1]
truncated: true
