"""Manifests of the add-ons that Corral applies to every Kubernetes: CoreDNS, and RBAC for Corral's roles. Pure.

The apiserver accepts YAML, so the manifests stay strings.

Restricted members are the users with Corral's role `restricted`, who may edit only designated namespaces.
"""

from node.capabilities.orchestrators.kubernetes import layout

OWN_LABEL = "app.kubernetes.io/managed-by"
"""The label that marks the objects that Corral creates, with the value `corral`."""
OPEN_LABEL = "corral.restricted"
"""The label that, with the value `edit`, opens a namespace to restricted members."""
ENFORCE_LABEL = "pod-security.kubernetes.io/enforce"
"""The Pod Security level of a namespace. Corral raises it to `baseline` in namespaces with OPEN_LABEL."""
BINDING = "corral:restricted"
"""Name of the RoleBinding that lets restricted members edit a namespace."""
DNS_PODS = "k8s-app=kube-dns"
"""Label selector for the CoreDNS pods."""
DNS_IMAGE = "coredns/coredns:v1.12.1"
RBAC = "rbac.authorization.k8s.io/v1"
"""The `apiVersion` of RBAC objects."""

_POLICIES = "admissionregistration.k8s.io/v1"
_DNS_RULES = """
rules:
- {apiGroups: [""], resources: [endpoints, services, pods, namespaces], verbs: [list, watch]}
- {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
"""
# 169.254.169.250 is Corral's resolver on the pod's host.
_DNS_SETTINGS = f"""
data:
  Corefile: |
    .:53 {{
        errors
        health {{
            lameduck 5s
        }}
        ready
        kubernetes {layout.DOMAIN} in-addr.arpa ip6.arpa {{
            pods insecure
            fallthrough in-addr.arpa ip6.arpa
        }}
        forward . 169.254.169.250
        loadbalance
        reload
    }}
"""
_DNS_SERVERS = """
spec:
  selector: {matchLabels: {k8s-app: kube-dns}}
  updateStrategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}
  template:
    metadata: {labels: {k8s-app: kube-dns, app.kubernetes.io/managed-by: corral}}
    spec:
      serviceAccountName: coredns
      priorityClassName: system-node-critical
      dnsPolicy: Default
      tolerations: [{operator: Exists}]
      volumes: [{name: settings, configMap: {name: coredns}}]
      containers:
      - name: coredns
        image: "IMAGE"
        command: [/coredns, -conf, /etc/coredns/Corefile]
        volumeMounts: [{name: settings, mountPath: /etc/coredns, readOnly: true}]
        resources: {requests: {cpu: 50m, memory: 70Mi}, limits: {memory: 300Mi}}
        startupProbe: {httpGet: {path: /ready, port: 8181}, periodSeconds: 1, failureThreshold: 600}
        livenessProbe: {httpGet: {path: /health, port: 8080}, timeoutSeconds: 5, failureThreshold: 5}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities: {add: [NET_BIND_SERVICE], drop: [ALL]}
"""
# Pods query the DNS server on their own host, so no query goes to a dead one.
_DNS_SERVICE = f"""
spec:
  selector: {{k8s-app: kube-dns}}
  clusterIP: {layout.DNS_ADDRESS}
  internalTrafficPolicy: Local
  ports: [{{name: dns, port: 53, protocol: UDP}}, {{name: dns-tcp, port: 53, protocol: TCP}}]
"""
_OVERVIEW = """
rules: [{apiGroups: [""], resources: [namespaces, nodes], verbs: [get, list, watch]}]
"""
# With externalIPs a Service gets what any host or pod sends to these addresses; `baseline` does not look at Services.
_NO_EXTERNAL_IPS = """
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [services]}]
  validations:
  - expression: "!has(object.spec.externalIPs) || size(object.spec.externalIPs) == 0"
    message: "a namespace that is open to restricted members has no externalIPs: use a NodePort"
"""
_WHERE_OPEN = f"""
spec:
  policyName: corral-restricted
  validationActions: [Deny]
  matchResources: {{namespaceSelector: {{matchLabels: {{{OPEN_LABEL}: edit}}}}}}
"""


def render_addons(image_prefix: str) -> dict[str, str]:
    """Return the manifests by API path, in the order in which they are applied.

    `image_prefix` is the registry, with an optional path, from which DNS_IMAGE is pulled.
    """
    dns_account = "{kind: ServiceAccount, name: coredns, namespace: kube-system}"
    servers = _DNS_SERVERS.replace("IMAGE", f"{image_prefix}/{DNS_IMAGE}")
    objects = (
        _object(RBAC, "ClusterRoleBinding", "corral:admin", _binds("cluster-admin", _groups("owner", "member"))),
        _object(RBAC, "ClusterRoleBinding", "corral:view", _binds("view", _groups("readonly"))),
        _object(RBAC, "ClusterRole", "corral:overview", _OVERVIEW),
        _object(
            RBAC, "ClusterRoleBinding", "corral:overview", _binds("corral:overview", _groups("readonly", "restricted"))
        ),
        _object(_POLICIES, "ValidatingAdmissionPolicy", "corral-restricted", _NO_EXTERNAL_IPS),
        _object(_POLICIES, "ValidatingAdmissionPolicyBinding", "corral-restricted", _WHERE_OPEN),
        _object(RBAC, "ClusterRole", "corral:coredns", _DNS_RULES),
        _object(RBAC, "ClusterRoleBinding", "corral:coredns", _binds("corral:coredns", dns_account)),
        _object("v1", "ServiceAccount", "coredns", "", "kube-system"),
        _object("v1", "ConfigMap", "coredns", _DNS_SETTINGS, "kube-system"),
        _object("v1", "Service", "kube-dns", _DNS_SERVICE, "kube-system"),
        _object("apps/v1", "DaemonSet", "coredns", servers, "kube-system"),
    )
    return dict(objects)


def render_binding(namespace: str) -> tuple[str, str]:
    """Return API path and manifest of the RoleBinding that lets restricted members edit a namespace."""
    return _object(RBAC, "RoleBinding", BINDING, _binds("edit", _groups("restricted")), namespace)


def _object(version: str, kind: str, name: str, rest: str, namespace: str = "") -> tuple[str, str]:
    plural = f"{kind.lower()}s".replace("policys", "policies")
    within = f"/namespaces/{namespace}" if namespace else ""
    path = f"/{'api' if version == 'v1' else 'apis'}/{version}{within}/{plural}/{name}"
    head = f'apiVersion: {version}\nkind: {kind}\nmetadata: {{name: "{name}", labels: {{{OWN_LABEL}: corral}}}}'
    return path, head + rest


def _binds(role: str, subjects: str) -> str:
    reference = f'{{apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "{role}"}}'
    return f"\nroleRef: {reference}\nsubjects: [{subjects}]\n"


def _groups(*roles: str) -> str:
    return ", ".join(f'{{kind: Group, name: "corral:{role}"}}' for role in roles)
