// The Gateway API CRDs, installed if the cluster has none. Written from the API's reference
// (gateway-api.sigs.k8s.io/reference/spec), standard channel.
#include "skiff/base/text.hpp"
#include "skiff/ingress/gateway.hpp"

namespace skiff::ingress {

extern const char* const kGatewayDescriptions;  // in gateway_descriptions.cpp

namespace {

// YAML anchors shared by the schemas below.
constexpr const char* kShared = R"yaml(
name: &name {type: string, minLength: 1, maxLength: 253}
short: &short {type: string, minLength: 1, maxLength: 63,
  pattern: '^[a-z0-9]([-a-z0-9]*[a-z0-9])?$'}
section: &section {type: string, minLength: 1, maxLength: 253,
  pattern: '^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$'}
group: &group {type: string, maxLength: 253,
  pattern: '^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$'}
kind: &kind {type: string, minLength: 1, maxLength: 63,
  pattern: '^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$'}
port: &port {type: integer, format: int32, minimum: 1, maximum: 65535}
host: &host {type: string, minLength: 1, maxLength: 253,
  pattern: '^(\*\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$'}
exactHost: &exactHost {type: string, minLength: 1, maxLength: 253,
  pattern: '^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$'}
duration: &duration {type: string, pattern: '^([0-9]{1,5}(h|m|s|ms)){1,4}$'}
controller: &controller {type: string, minLength: 1, maxLength: 253,
  pattern: '^[a-z0-9][-a-z0-9.]*[a-z0-9]\/[A-Za-z0-9\/\-._~%!$&''()*+,;=:]+$'}
conditions: &conditions
  type: array
  maxItems: 8
  x-kubernetes-list-type: map
  x-kubernetes-list-map-keys: [type]
  items:
    type: object
    required: [lastTransitionTime, message, reason, status, type]
    properties:
      type: {type: string, maxLength: 316}
      status: {type: string, enum: ["True", "False", Unknown]}
      reason: {type: string, minLength: 1, maxLength: 1024}
      message: {type: string, maxLength: 32768}
      lastTransitionTime: {type: string, format: date-time}
      observedGeneration: {type: integer, format: int64, minimum: 0}
selector: &selector
  type: object
  x-kubernetes-map-type: atomic
  properties:
    matchLabels: {type: object, additionalProperties: {type: string}}
    matchExpressions:
      type: array
      x-kubernetes-list-type: atomic
      items:
        type: object
        required: [key, operator]
        properties:
          key: {type: string}
          operator: {type: string}
          values: {type: array, x-kubernetes-list-type: atomic, items: {type: string}}
header: &header
  type: object
  required: [name, value]
  properties:
    name: {type: string, minLength: 1, maxLength: 256,
      pattern: "^[A-Za-z0-9!#$%&'*+\\-.^_\\x60|~]+$"}
    value: {type: string, minLength: 1, maxLength: 4096}
headers: &headers
  type: array
  maxItems: 16
  x-kubernetes-list-type: map
  x-kubernetes-list-map-keys: [name]
  items: *header
headerChanges: &headerChanges
  type: object
  properties:
    set: *headers
    add: *headers
    remove: {type: array, maxItems: 16, x-kubernetes-list-type: set, items: {type: string}}
pathChange: &pathChange
  type: object
  required: [type]
  properties:
    type: {type: string, enum: [ReplaceFullPath, ReplacePrefixMatch]}
    replaceFullPath: {type: string, maxLength: 1024}
    replacePrefixMatch: {type: string, maxLength: 1024}
  x-kubernetes-validations:
  - {rule: "self.type == 'ReplaceFullPath' ? has(self.replaceFullPath) : true",
     message: replaceFullPath must be specified when type is set to 'ReplaceFullPath'}
  - {rule: "self.type == 'ReplacePrefixMatch' ? has(self.replacePrefixMatch) : true",
     message: replacePrefixMatch must be specified when type is set to 'ReplacePrefixMatch'}
backendReference: &backendReference
  group: {<<: *group, default: ""}
  kind: {<<: *kind, default: Service}
  name: *name
  namespace: *short
  port: *port
parentReference: &parentReference
  type: object
  required: [name]
  properties:
    group: {<<: *group, default: gateway.networking.k8s.io}
    kind: {<<: *kind, default: Gateway}
    namespace: *short
    name: *name
    sectionName: *section
    port: *port
routeStatus: &routeStatus
  type: object
  required: [parents]
  properties:
    parents:
      type: array
      maxItems: 32
      x-kubernetes-list-type: atomic
      items:
        type: object
        required: [controllerName, parentRef]
        properties:
          parentRef: *parentReference
          controllerName: *controller
          conditions: *conditions
match: &match
  type: object
  properties:
    path:
      type: object
      default: {type: PathPrefix, value: /}
      properties:
        type: {type: string, default: PathPrefix, enum: [Exact, PathPrefix, RegularExpression]}
        value: {type: string, maxLength: 1024, default: /}
      x-kubernetes-validations:
      - {rule: "self.type in ['Exact','PathPrefix'] ? self.value.startsWith('/') : true",
         message: "value must be an absolute path and start with '/' when type one of
           ['Exact', 'PathPrefix']"}
    headers: &headerMatches
      type: array
      maxItems: 16
      x-kubernetes-list-type: map
      x-kubernetes-list-map-keys: [name]
      items:
        type: object
        required: [name, value]
        properties:
          type: {type: string, default: Exact, enum: [Exact, RegularExpression]}
          name: {type: string, minLength: 1, maxLength: 256}
          value: {type: string, minLength: 1, maxLength: 4096}
    queryParams:
      type: array
      maxItems: 16
      x-kubernetes-list-type: map
      x-kubernetes-list-map-keys: [name]
      items:
        type: object
        required: [name, value]
        properties:
          type: {type: string, default: Exact, enum: [Exact, RegularExpression]}
          name: {type: string, minLength: 1, maxLength: 256}
          value: {type: string, minLength: 1, maxLength: 1024}
    method: {type: string, enum: [GET, HEAD, POST, PUT, DELETE, CONNECT, OPTIONS, TRACE, PATCH]}
filters: &filters
  type: array
  maxItems: 16
  x-kubernetes-list-type: atomic
  items:
    type: object
    required: [type]
    properties:
      type: {type: string, enum: [RequestHeaderModifier, ResponseHeaderModifier, RequestMirror,
             RequestRedirect, URLRewrite, ExtensionRef]}
      requestHeaderModifier: *headerChanges
      responseHeaderModifier: *headerChanges
      requestMirror: &mirror
        type: object
        required: [backendRef]
        properties:
          backendRef: {type: object, required: [name], properties: *backendReference}
          percent: {type: integer, format: int32, minimum: 0, maximum: 100}
          fraction:
            type: object
            required: [numerator]
            properties:
              numerator: {type: integer, format: int32, minimum: 0}
              denominator: {type: integer, format: int32, minimum: 1, default: 100}
      requestRedirect:
        type: object
        properties:
          scheme: {type: string, enum: [http, https]}
          hostname: *exactHost
          path: *pathChange
          port: *port
          statusCode: {type: integer, default: 302, enum: [301, 302, 303, 307, 308]}
      urlRewrite: {type: object, properties: {hostname: *exactHost, path: *pathChange}}
      extensionRef: &extension
        type: object
        required: [group, kind, name]
        properties: {group: *group, kind: *kind, name: *name}
)yaml";

constexpr const char* kClassDefinition = R"yaml(
names: {kind: GatewayClass, plural: gatewayclasses, singular: gatewayclass, shortNames: [gc]}
scope: Cluster
versions: [v1, v1beta1]
columns:
- {name: Controller, type: string, jsonPath: .spec.controllerName}
- {name: Accepted, type: string, jsonPath: '.status.conditions[?(@.type=="Accepted")].status'}
- {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
- {name: Description, type: string, jsonPath: .spec.description, priority: 1}
required: [spec]
spec:
  type: object
  required: [controllerName]
  properties:
    controllerName:
      <<: *controller
      x-kubernetes-validations: [{rule: self == oldSelf, message: Value is immutable}]
    description: {type: string, maxLength: 64}
    parametersRef:
      type: object
      required: [group, kind, name]
      properties: {group: *group, kind: *kind, name: *name, namespace: *short}
status:
  type: object
  properties:
    conditions: *conditions
    supportedFeatures:
      type: array
      maxItems: 64
      x-kubernetes-list-type: map
      x-kubernetes-list-map-keys: [name]
      items: {type: object, required: [name], properties: {name: {type: string}}}
)yaml";

constexpr const char* kGateway = R"yaml(
names: {kind: Gateway, plural: gateways, singular: gateway, shortNames: [gtw]}
scope: Namespaced
versions: [v1, v1beta1]
columns:
- {name: Class, type: string, jsonPath: .spec.gatewayClassName}
- {name: Address, type: string, jsonPath: '.status.addresses[*].value'}
- {name: Programmed, type: string, jsonPath: '.status.conditions[?(@.type=="Programmed")].status'}
- {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
required: [spec]
spec:
  type: object
  required: [gatewayClassName, listeners]
  properties:
    gatewayClassName: *name
    # Not implemented, like frontendValidation below. Pruning them would hide a restriction.
    tls: {type: object, x-kubernetes-preserve-unknown-fields: true}
    addresses:
      type: array
      maxItems: 16
      x-kubernetes-list-type: atomic
      items:
        type: object
        properties:
          type: {type: string, default: IPAddress}
          value: {type: string, maxLength: 253}
    infrastructure:
      type: object
      properties:
        labels: {type: object, maxProperties: 8, additionalProperties: {type: string}}
        annotations: {type: object, maxProperties: 8, additionalProperties: {type: string}}
        parametersRef:
          type: object
          required: [group, kind, name]
          properties: {group: *group, kind: *kind, name: *name}
    listeners:
      type: array
      minItems: 1
      maxItems: 64
      x-kubernetes-list-type: map
      x-kubernetes-list-map-keys: [name]
      items:
        type: object
        required: [name, port, protocol]
        properties:
          name: *section
          hostname: *host
          port: *port
          protocol: {type: string, minLength: 1, maxLength: 255}
          tls:
            type: object
            properties:
              mode: {type: string, default: Terminate, enum: [Terminate, Passthrough]}
              certificateRefs:
                type: array
                maxItems: 64
                x-kubernetes-list-type: atomic
                items:
                  type: object
                  required: [name]
                  properties:
                    group: {<<: *group, default: ""}
                    kind: {<<: *kind, default: Secret}
                    name: *name
                    namespace: *short
              frontendValidation: {type: object, x-kubernetes-preserve-unknown-fields: true}
              options: {type: object, maxProperties: 16, additionalProperties: {type: string}}
          allowedRoutes:
            type: object
            default: {namespaces: {from: Same}}
            properties:
              namespaces:
                type: object
                default: {from: Same}
                properties:
                  from: {type: string, default: Same, enum: [All, Selector, Same, None]}
                  selector: *selector
              kinds:
                type: array
                maxItems: 8
                x-kubernetes-list-type: atomic
                items:
                  type: object
                  required: [kind]
                  properties: {group: {<<: *group, default: gateway.networking.k8s.io}, kind: *kind}
      x-kubernetes-validations:
      - {rule: "self.all(l, l.protocol in ['HTTP', 'TCP', 'UDP'] ? !has(l.tls) : true)",
         message: "tls must not be specified for protocols ['HTTP', 'TCP', 'UDP']"}
status:
  type: object
  properties:
    addresses:
      type: array
      maxItems: 16
      x-kubernetes-list-type: atomic
      items:
        type: object
        required: [value]
        properties: {type: {type: string, default: IPAddress}, value: {type: string}}
    conditions: *conditions
    listeners:
      type: array
      maxItems: 64
      x-kubernetes-list-type: map
      x-kubernetes-list-map-keys: [name]
      items:
        type: object
        required: [attachedRoutes, conditions, name]
        properties:
          name: *section
          attachedRoutes: {type: integer, format: int32}
          conditions: *conditions
          supportedKinds:
            type: array
            maxItems: 8
            x-kubernetes-list-type: atomic
            items: {type: object, required: [kind], properties: {group: *group, kind: *kind}}
)yaml";

constexpr const char* kRoute = R"yaml(
names: {kind: HTTPRoute, plural: httproutes, singular: httproute}
scope: Namespaced
versions: [v1, v1beta1]
columns:
- {name: Hostnames, type: string, jsonPath: .spec.hostnames}
- {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
required: [spec]
spec:
  type: object
  properties:
    parentRefs: {type: array, maxItems: 32, x-kubernetes-list-type: atomic, items: *parentReference}
    hostnames: {type: array, maxItems: 16, x-kubernetes-list-type: atomic, items: *host}
    rules:
      type: array
      minItems: 1
      maxItems: 16
      x-kubernetes-list-type: atomic
      default: [{matches: [{path: {type: PathPrefix, value: /}}]}]
      items:
        type: object
        properties:
          name: *section
          matches:
            type: array
            maxItems: 64
            x-kubernetes-list-type: atomic
            default: [{path: {type: PathPrefix, value: /}}]
            items: *match
          filters: *filters
          timeouts: {type: object, properties: {request: *duration, backendRequest: *duration}}
          backendRefs:
            type: array
            maxItems: 16
            x-kubernetes-list-type: atomic
            items:
              type: object
              required: [name]
              properties:
                <<: *backendReference
                weight: {type: integer, format: int32, default: 1, minimum: 0, maximum: 1000000}
                filters: *filters
        x-kubernetes-validations:
        - {rule: "!has(self.backendRefs) || size(self.backendRefs) == 0 || !has(self.filters) ||
             self.filters.all(f, !has(f.requestRedirect))",
           message: RequestRedirect filter must not be used together with backendRefs}
status: *routeStatus
)yaml";

constexpr const char* kGrpcRoute = R"yaml(
names: {kind: GRPCRoute, plural: grpcroutes, singular: grpcroute}
scope: Namespaced
versions: [v1]
columns:
- {name: Hostnames, type: string, jsonPath: .spec.hostnames}
- {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
required: [spec]
grpcFilters: &grpcFilters
  <<: *filters
  items:
    type: object
    required: [type]
    properties:
      type: {type: string,
             enum: [RequestHeaderModifier, ResponseHeaderModifier, RequestMirror, ExtensionRef]}
      requestHeaderModifier: *headerChanges
      responseHeaderModifier: *headerChanges
      requestMirror: *mirror
      extensionRef: *extension
spec:
  type: object
  properties:
    parentRefs: {type: array, maxItems: 32, x-kubernetes-list-type: atomic, items: *parentReference}
    hostnames: {type: array, maxItems: 16, x-kubernetes-list-type: atomic, items: *host}
    rules:
      type: array
      maxItems: 16
      x-kubernetes-list-type: atomic
      items:
        type: object
        properties:
          name: *section
          matches:
            type: array
            maxItems: 64
            x-kubernetes-list-type: atomic
            items:
              type: object
              properties:
                headers: *headerMatches
                method:
                  type: object
                  properties:
                    type: {type: string, default: Exact, enum: [Exact, RegularExpression]}
                    service: {type: string, maxLength: 1024}
                    method: {type: string, maxLength: 1024}
                  x-kubernetes-validations:
                  - {rule: has(self.service) || has(self.method),
                     message: service or method must be specified}
          filters: *grpcFilters
          backendRefs:
            type: array
            maxItems: 16
            x-kubernetes-list-type: atomic
            items:
              type: object
              required: [name]
              properties:
                <<: *backendReference
                weight: {type: integer, format: int32, default: 1, minimum: 0, maximum: 1000000}
                filters: *grpcFilters
status: *routeStatus
)yaml";

constexpr const char* kGrant = R"yaml(
names:
  {kind: ReferenceGrant, plural: referencegrants, singular: referencegrant, shortNames: [refgrant]}
scope: Namespaced
versions: [v1beta1]
columns:
- {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
spec:
  type: object
  required: [from, to]
  properties:
    from:
      type: array
      minItems: 1
      maxItems: 16
      x-kubernetes-list-type: atomic
      items:
        type: object
        required: [group, kind, namespace]
        properties: {group: *group, kind: *kind, namespace: *short}
    to:
      type: array
      minItems: 1
      maxItems: 16
      x-kubernetes-list-type: atomic
      items:
        type: object
        required: [group, kind]
        properties: {group: *group, kind: *kind, name: *name}
)yaml";

void describe(api::Value& schema, const std::string& path, const api::Value& texts) {
  std::string_view suffix = path;
  while (!suffix.empty() && !texts.has(suffix)) next_token(suffix, '.');
  if (!suffix.empty()) schema.set("description", texts[suffix]);
  api::Value& element = schema.has("items") ? schema.member("items") : schema;
  const api::Value fields = element["properties"];
  for (const api::Member& field : fields.members()) {
    describe(element.member("properties").member(field.name), path + "." + std::string(field.name),
             texts);
  }
}

api::Value schema_of(const api::Value& kind, const api::Value& texts) {
  // The API server describes these three fields itself.
  api::Value properties =
      api::Value::object({{"apiVersion", api::Value::object({{"type", "string"}})},
                          {"kind", api::Value::object({{"type", "string"}})},
                          {"metadata", api::Value::object({{"type", "object"}})}});
  const std::string& name = kind["names"]["kind"].as_string();
  for (const char* field : {"spec", "status"}) {
    if (!kind.has(field)) continue;
    properties.set(field, kind[field]);
    describe(properties.member(field), name + "." + field, texts);
  }
  api::Value schema = api::Value::object({{"type", "object"}, {"description", texts[name]}});
  schema.set("properties", std::move(properties));
  if (kind.has("required")) schema.set("required", kind["required"]);
  return schema;
}

api::Value version_of(const api::Value& kind, api::Value schema, const std::string& name,
                      bool first) {
  api::Value out = api::Value::object({{"name", name}, {"served", true}, {"storage", first}});
  out.set("schema", api::Value::object({{"openAPIV3Schema", std::move(schema)}}));
  out.set("additionalPrinterColumns", kind["columns"]);
  if (kind.has("status")) {
    out.set("subresources", api::Value::object({{"status", api::Value::object()}}));
  }
  return out;
}

api::Value definition_of(const char* text, const api::Value& texts) {
  // Anchors are scoped to one document, so the shared part is prepended to each.
  const auto kind = api::parse_yaml(std::string(kShared) + text);
  SKIFF_ENSURE(kind.has_value(), "invalid built-in CRD");
  api::Value names = (*kind)["names"];
  names.set("listKind", names["kind"].as_string() + "List");
  names.set("categories", api::Value::array({"gateway-api"}));
  const api::Value schema = schema_of(*kind, texts);
  api::Value versions = api::Value::array();
  for (const api::Value& name : (*kind)["versions"].items()) {
    versions.push_back(version_of(*kind, schema, name.as_string(), versions.empty()));
  }
  api::Value meta =
      api::Value::object({{"name", names["plural"].as_string() + "." + kGatewayGroup}});
  meta.set("annotations",
           api::Value::object(
               {{"api-approved.kubernetes.io", "https://github.com/kubernetes-sigs/gateway-api"},
                {"gateway.networking.k8s.io/bundle-version", "v1.4.0"},
                {"gateway.networking.k8s.io/channel", "standard"}}));
  api::Value spec = api::Value::object({{"group", kGatewayGroup}, {"scope", (*kind)["scope"]}});
  spec.set("names", std::move(names));
  spec.set("versions", std::move(versions));
  api::Value out = api::Value::object(
      {{"apiVersion", "apiextensions.k8s.io/v1"}, {"kind", "CustomResourceDefinition"}});
  out.set("metadata", std::move(meta));
  out.set("spec", std::move(spec));
  return out;
}

}  // namespace

std::vector<api::Value> gateway_definitions() {
  const auto texts = api::parse_yaml(kGatewayDescriptions);
  SKIFF_ENSURE(texts.has_value(), "invalid descriptions of built-in CRDs");
  std::vector<api::Value> out;
  for (const char* text : {kClassDefinition, kGateway, kRoute, kGrpcRoute, kGrant})
    out.push_back(definition_of(text, *texts));
  return out;
}

}  // namespace skiff::ingress
