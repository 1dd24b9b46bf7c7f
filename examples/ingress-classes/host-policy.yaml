# Assigns domains to namespaces, so that no namespace can claim a host before its real owner does.
# Enter your own domains below, and apply this file to a tenant cluster. See docs/guides/ingress-classes.md.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: ingress-hosts
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [networking.k8s.io]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE]
      resources: [ingresses]
  # Controllers must still be able to remove their finalizers from an older Ingress.
  matchConditions:
  - name: new-or-edited
    expression: >-
      request.operation == 'CREATE' || object.spec != oldObject.spec ||
      object.metadata.?annotations.orValue({}) != oldObject.metadata.?annotations.orValue({})
  variables:
  # A domain includes its subdomains, and '*' allows everything. The table is not in annotations of the
  # namespaces, because their owners can often change those.
  - name: domainsByNamespace
    expression: >-
      {
        'payroll': ['payroll.example.com'],
        'wiki': ['wiki.example.com', 'docs.example.com'],
        'platform': ['*']
      }
  - name: domains
    expression: >-
      request.namespace in variables.domainsByNamespace ? variables.domainsByNamespace[request.namespace] : []
  - name: isUnlimited
    expression: >-
      '*' in variables.domains
  - name: rules
    expression: >-
      object.spec.?rules.orValue([])
  - name: annotations
    expression: >-
      object.metadata.?annotations.orValue({})
  validations:
  - expression: >-
      variables.isUnlimited || (!has(object.spec.defaultBackend) && variables.rules.all(r, r.?host.orValue('') != ''))
    message: >-
      this namespace cannot serve unlisted hosts; give each rule a host, and remove spec.defaultBackend
    reason: Forbidden
  - expression: >-
      variables.isUnlimited || variables.rules.all(r, !has(r.host) || variables.domains.exists(d, ('.' + r.host).endsWith('.' + d)))
    messageExpression: >-
      'the hosts of this namespace must be within its domains: [' + variables.domains.join(', ') + ']'
    reason: Forbidden
  # The agent separates aliases with commas and with all kinds of white space.
  - expression: >-
      variables.isUnlimited ||
      variables.annotations[?'nginx.ingress.kubernetes.io/server-alias'].orValue('').findAll(r'[^,\s\pZ\v\x85]+').all(
      h, variables.domains.exists(d, ('.' + h.lowerAscii()).endsWith('.' + d)))
    messageExpression: >-
      'the names in server-alias must be within the domains of this namespace: [' + variables.domains.join(', ') + ']'
    reason: Forbidden
  - expression: >-
      variables.isUnlimited || !('nginx.ingress.kubernetes.io/from-to-www-redirect' in variables.annotations) ||
      variables.rules.all(r, !r.?host.orValue('').startsWith('www.') || variables.domains.exists(d, r.host.substring(3).endsWith('.' + d)))
    message: >-
      from-to-www-redirect would claim a host outside the domains of this namespace; remove it
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: ingress-hosts
spec:
  policyName: ingress-hosts
  validationActions: [Deny]
