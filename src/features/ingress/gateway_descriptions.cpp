// The text of `kubectl explain` for the CRDs in gateway_definitions.cpp.

namespace skiff::ingress {

// A field gets the text whose key is the longest suffix of its path, such as
// "Gateway.spec.listeners.port". The meaning of a shared schema fragment depends on its path.
extern const char* const kGatewayDescriptions = R"yaml(
# Fields of several kinds
status: The state that the controller last reported.
group: API group of the referenced object; empty for the core group.
kind: Kind of the referenced object.
name: Name of the referenced object.
conditions: Results of the controller's checks, one for each type.
conditions.type: What was checked, such as Accepted, Programmed or ResolvedRefs.
conditions.status: Whether the condition holds (True, False or Unknown).
conditions.reason: Cause of the status as one CamelCase word, for programs.
conditions.message: Cause of the status as text, for people.
conditions.lastTransitionTime: When the status last changed, in RFC 3339 format.
conditions.observedGeneration: The metadata.generation of the object that was checked.
parametersRef: An object with settings for a particular controller. skiff ignores it.

# GatewayClass
GatewayClass: Assigns Gateways to a controller. The built-in class is named skiff.
GatewayClass.spec: The controller of the class and its settings.
spec.controllerName: The controller that serves Gateways of this class, as DOMAIN/PATH. Immutable.
spec.description: A note for people, of at most 64 characters.
parametersRef.namespace: Namespace of the object; omit it for a cluster-scoped kind.
supportedFeatures: Gateway API features that the controller offers. skiff does not set this.
supportedFeatures.name: Name of the feature.

# Gateway
Gateway: Ports that receive traffic for the routes attached to them. skiff opens them on every node,
  and Gateways on the same port share their routes.
Gateway.spec: The class and the listeners of the Gateway.
gatewayClassName: The GatewayClass whose controller serves this Gateway, such as skiff.
spec.tls: TLS settings for all listeners. skiff ignores backend, and answers with status 403 on
  HTTPS listeners for which frontend asks for client certificate validation.
spec.addresses: Addresses to request. skiff ignores them and uses those of the nodes.
status.addresses: Where clients reach the Gateway. skiff lists up to 16 node addresses.
addresses.type: Form of the address, such as Hostname. Defaults to IPAddress.
addresses.value: The IP address or host name.
infrastructure: Settings for resources that a controller creates for a Gateway. skiff ignores them.
infrastructure.labels: Labels for those resources. skiff ignores them.
infrastructure.annotations: Annotations for those resources. skiff ignores them.
spec.listeners: From 1 to 64 combinations of port, protocol and host name that accept traffic.
listeners.name: Name of the listener, unique in the Gateway. Routes use it as sectionName.
listeners.hostname: Host to serve; a leading "*." matches subdomains of any depth. Defaults to all
  hosts.
listeners.port: TCP port to listen on. skiff replaces 80 and 443 with the ports of --ingress-ports.
listeners.protocol: Protocol that clients use. skiff accepts only HTTP and HTTPS.
listeners.tls: TLS settings. Required for HTTPS, and not allowed for HTTP, TCP and UDP.
tls.mode: Terminate (the default) decrypts traffic at the Gateway. Passthrough forwards it
  encrypted; skiff does not support it.
certificateRefs: Secrets with the listener's certificates and keys. HTTPS needs at least one.
certificateRefs.group: API group of the object. Defaults to the core group (empty).
certificateRefs.kind: Kind of the object. Defaults to Secret, the only kind that skiff supports.
certificateRefs.namespace: Namespace of the Secret. Defaults to the Gateway's; any other needs a
  ReferenceGrant.
tls.frontendValidation: Validation of client certificates. skiff does not support it, and answers
  with status 403 if it is set.
tls.options: Settings for a particular controller. skiff supports none, and answers with status 403
  if any is set.
allowedRoutes: Which routes may attach to the listener. Defaults to those in the Gateway's
  namespace.
namespaces: Namespaces whose routes may attach. Defaults to the Gateway's.
namespaces.from: Same (the default) allows the Gateway's namespace, All allows every namespace,
  Selector those that match selector, and None no namespace.
selector: Labels that a namespace must have. Used only if from is Selector.
matchLabels: Labels that must all be present with these values.
matchExpressions: Conditions on labels that must all hold.
matchExpressions.key: The label to test.
matchExpressions.operator: One of In, NotIn, Exists and DoesNotExist.
matchExpressions.values: Values for In and NotIn; empty for the other operators.
kinds: Kinds of route that may attach. Defaults to HTTPRoute and GRPCRoute; skiff supports no
  others.
kinds.group: API group of the routes. Defaults to gateway.networking.k8s.io.
kinds.kind: Kind of the routes, such as HTTPRoute.
status.listeners: The state of each listener.
attachedRoutes: Number of routes that are attached to the listener.
supportedKinds: Kinds of route that the listener allows and the controller supports.
supportedKinds.group: API group of the routes.
supportedKinds.kind: Kind of the routes.

# HTTPRoute and GRPCRoute
HTTPRoute: Rules that send HTTP requests from a Gateway's listeners to Services.
HTTPRoute.spec: The Gateways, hosts and rules of the route.
GRPCRoute: Rules that send gRPC calls from a Gateway's listeners to Services.
GRPCRoute.spec: The Gateways, hosts and rules of the route.
parentRefs: Gateways to attach to. A listener's allowedRoutes must allow the route.
parentRefs.group: &parentGroup API group of the parent. Defaults to gateway.networking.k8s.io.
parentRefs.kind: &parentKind Kind of the parent. Defaults to Gateway; skiff ignores other kinds.
parentRefs.namespace: &parentNamespace Namespace of the parent. Defaults to the route's.
parentRefs.port: &parentPort Selects only listeners on this port. Defaults to any port.
sectionName: Selects only the listener of this name. Defaults to all listeners.
hostnames: Hosts to serve, if the listener serves them too; a leading "*." matches subdomains of any
  depth. Defaults to the listener's hosts.
HTTPRoute.spec.rules: Which requests go to which backends. Defaults to one rule that matches every
  path and has no backend.
GRPCRoute.spec.rules: Which calls go to which backends.
rules.name: Optional name of the rule. It does not affect routing.
matches: The rule applies if all conditions of any one entry hold. Defaults to all requests.
matches.path: Condition on the URL path. Defaults to the prefix /.
matches.path.type: PathPrefix (the default) compares whole leading segments, Exact the entire path,
  and RegularExpression uses RE2 syntax.
matches.path.value: The path, which starts with /, or the regular expression. Defaults to /.
headers: Conditions on request headers that must all hold.
headers.name: &headerName Name of the header; case-insensitive.
headers.type: &comparison How to compare; Exact (the default) or RegularExpression, in RE2 syntax.
headers.value: &expected The required value, or the regular expression.
queryParams: Conditions on query parameters that must all hold.
queryParams.name: Name of the parameter; case-sensitive.
queryParams.type: *comparison
queryParams.value: *expected
HTTPRoute.spec.rules.matches.method: The required HTTP method. Defaults to any.
GRPCRoute.spec.rules.matches.method: Condition on the gRPC service, the method or both. Defaults to
  all calls.
method.type: *comparison
method.service: Name of the gRPC service, including its package. Defaults to any.
method.method: Name of the gRPC method. Defaults to any.
timeouts: Limits on the wait for a response. Without them, skiff waits 120 seconds for the response
  to an ordinary request to begin.
timeouts.request: Limit for the request, in the units h, m, s and ms, such as 1m30s. 0s selects the
  longest limit, 49 days. skiff uses backendRequest instead if that is set and not 0s.
timeouts.backendRequest: Limit for one attempt at a backend, in the units h, m, s and ms, such as
  500ms. Defaults to request. With 0s, only request applies.
backendRefs: Services that share the requests by weight. The share of an invalid one fails.
backendRefs.group: &backendGroup API group of the backend. Defaults to the core group (empty).
backendRefs.kind: &backendKind Kind of the backend. Defaults to Service. skiff supports no other
  kind, and no Service of type ExternalName.
backendRefs.namespace: &backendNamespace Namespace of the Service. Defaults to the route's; any
  other needs a ReferenceGrant.
backendRefs.port: &backendPort Port of the Service (not its targetPort). Needed for a Service.
backendRefs.weight: Share of requests, relative to the sum of the rule's weights. Defaults to 1; 0
  sends none.
backendRefs.filters: Filters for this backend alone. skiff supports only the two header modifiers
  here.
parents: The state of the route for each parent that a controller serves.
parents.controllerName: The controller that wrote this entry.
parentRef: The entry of spec.parentRefs that this state belongs to.
parentRef.group: *parentGroup
parentRef.kind: *parentKind
parentRef.namespace: *parentNamespace
parentRef.port: *parentPort

# Filters
rules.filters: Actions on the requests that match the rule, and on their responses.
filters.type: The action. Its settings are in the field of the corresponding name.
requestHeaderModifier: Changes the headers of a request before it goes to the backend.
responseHeaderModifier: Changes the headers of a response before it goes to the client.
set: Headers to write, replacing any values that they have.
set.name: *headerName
set.value: The new value.
add: Headers to add, keeping any values that they have.
add.name: *headerName
add.value: The value to add.
remove: Names of headers to delete; case-insensitive.
requestMirror: Sends copies of requests to another Service and discards its responses. Copies all
  requests unless percent or fraction is set.
backendRef: The Service that receives the copies.
backendRef.group: *backendGroup
backendRef.kind: *backendKind
backendRef.namespace: *backendNamespace
backendRef.port: *backendPort
percent: Percentage of requests to copy, from 0 to 100.
fraction: Share of requests to copy. skiff prefers it to percent if both are set.
numerator: How many requests to copy out of every denominator requests.
denominator: The number of requests that numerator refers to. Defaults to 100.
requestRedirect: Answers with a redirect. A rule cannot have both this filter and backendRefs.
requestRedirect.scheme: Scheme of the new URL, http or https. Defaults to the request's.
requestRedirect.hostname: Host of the new URL. Defaults to the request's.
requestRedirect.path: Path of the new URL. Defaults to the request's.
requestRedirect.port: Port of the new URL. Defaults to 80 or 443 if scheme is set, and otherwise to
  the listener's.
statusCode: HTTP status of the redirect. Defaults to 302.
urlRewrite: Changes the host or path of a request before it goes to the backend.
urlRewrite.hostname: New value of the Host header. Defaults to the request's.
urlRewrite.path: New path. Defaults to the request's.
path.type: Whether replaceFullPath or replacePrefixMatch applies. That field must be set.
replaceFullPath: Text that replaces the entire path.
replacePrefixMatch: Text that replaces the part of the path that a PathPrefix condition matched.
extensionRef: An object that defines a custom filter. skiff supports none, and answers the rule's
  requests with status 403.

# ReferenceGrant
ReferenceGrant: Lets Gateways and routes in other namespaces refer to objects in this namespace.
ReferenceGrant.spec: Every entry of from may refer to every entry of to.
spec.from: The objects that may make references, by kind and namespace.
from.group: API group of the referring objects, such as gateway.networking.k8s.io.
from.kind: Kind of the referring objects, such as HTTPRoute or Gateway.
from.namespace: Namespace of the referring objects.
spec.to: The objects in this namespace that may be referred to, such as Services or Secrets.
to.name: Limits the grant to the object of this name. Defaults to all objects of the kind.
)yaml";

}  // namespace skiff::ingress
