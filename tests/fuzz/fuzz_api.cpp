// Fuzzes an in-memory API server: every request gets a valid response and never a server error.
#include "fuzz.hpp"
#include "shared_cluster.hpp"
#include "skiff/lib/base/text.hpp"

using namespace skiff;

// METHOD TARGET; the body's media type, and more headers after tabs; the body.
extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  std::string_view rest(reinterpret_cast<const char*>(data), size);
  std::string_view target = next_token(rest, '\n');
  const std::string method(next_token(target, ' '));
  std::string_view headers = next_token(rest, '\n');
  test::Call call{method, std::string(target), std::string(rest)};
  call.headers.add("Content-Type", std::string(next_token(headers, '\t')));
  while (!headers.empty()) {
    std::string_view value = next_token(headers, '\t');
    const std::string name(next_token(value, ':'));
    call.headers.add(name, std::string(value));
  }
  // Watches have no end.
  if (!test::is_valid_target(target) || target.find("watch") != std::string_view::npos) return 0;
  // Requests meet the objects that earlier ones left.
  test::Cluster& cluster = test::shared_cluster(3000);
  test::check_response(cluster.send_request(std::move(call)));
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  static constexpr std::string_view kSeeds[] = {
      "POST /api/v1/namespaces/default/configmaps\napplication/json\n"
      R"({"apiVersion":"v1","kind":"ConfigMap","metadata":{"generateName":"a-","labels":{"x":"y"}},"data":{"k":"v"}})",
      "POST /apis/apps/v1/namespaces/default/deployments?fieldValidation=Strict\napplication/yaml\n"
      "apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: web}\nspec:\n  replicas: 3\n"
      "  selector: {matchLabels: {app: web}}\n  template:\n    metadata: {labels: {app: web}}\n"
      "    spec:\n      containers:\n      - name: web\n        image: skiff/demo\n"
      "        ports: [{containerPort: 8080}]\n        resources: {limits: {cpu: 100m}}\n",
      "POST /api/v1/namespaces/default/services\napplication/json\n"
      R"({"metadata":{"name":"web"},"spec":{"type":"NodePort","selector":{"app":"web"},"ports":[{"port":80,"targetPort":8080,"nodePort":30080}]}})",
      "POST /api/v1/namespaces/default/pods?dryRun=All\napplication/json\n"
      R"({"metadata":{"name":"p"},"spec":{"containers":[{"name":"c","image":"i","livenessProbe":{"httpGet":{"port":80}}}],"tolerations":[{"operator":"Exists"}]}})",
      "PATCH /api/v1/namespaces/default/services/web\napplication/strategic-merge-patch+json\n"
      R"({"spec":{"ports":[{"port":80,"$patch":"delete"},{"port":81}],"$setElementOrder/ports":[{"port":81}]}})",
      "PATCH /apis/apps/v1/namespaces/default/deployments/web\napplication/json-patch+json\n"
      R"([{"op":"test","path":"/spec/replicas","value":3},{"op":"replace","path":"/spec/replicas","value":4},{"op":"move","from":"/metadata/labels","path":"/metadata/annotations"}])",
      "PATCH /apis/apps/v1/namespaces/default/deployments/web/scale\napplication/merge-patch+json\n"
      R"({"spec":{"replicas":2}})",
      "GET /api/v1/pods?labelSelector=a in "
      "(b,c),!d&fieldSelector=spec.nodeName=x&limit=5&continue=eyJ2\n\n",
      "GET /apis/apps/v1/deployments?resourceVersion=3&resourceVersionMatch=Exact\n\n",
      "DELETE /api/v1/namespaces/default/services/web\napplication/json\n"
      R"({"propagationPolicy":"Foreground","gracePeriodSeconds":0,"preconditions":{"uid":"x"}})",
      "DELETE /api/v1/namespaces/default/configmaps?labelSelector=x%3Dy\n\n",
      "PUT /api/v1/namespaces/default/services/web/status\napplication/json\n"
      R"({"metadata":{"name":"web","resourceVersion":"9"},"status":{"loadBalancer":{"ingress":[{"ip":"192.0.2.1"}]}}})",
      "POST /api/v1/namespaces/default/pods/p/eviction\napplication/json\n"
      R"({"apiVersion":"policy/v1","kind":"Eviction","metadata":{"name":"p"}})",
      "POST /api/v1/namespaces/default/pods/p/binding\napplication/json\n"
      R"({"metadata":{"name":"p"},"target":{"kind":"Node","name":"n"}})",
      "POST /apis/authorization.k8s.io/v1/selfsubjectaccessreviews\napplication/json\n"
      R"({"spec":{"resourceAttributes":{"verb":"get","resource":"pods","namespace":"default"}}})",
      "POST /api/v1/namespaces/default/serviceaccounts/default/token\napplication/json\n"
      R"({"spec":{"audiences":["a"],"expirationSeconds":600}})",
      "POST /apis/rbac.authorization.k8s.io/v1/clusterroles\napplication/json\n"
      R"({"metadata":{"name":"r"},"rules":[{"verbs":["*"],"apiGroups":[""],"resources":["pods/log"]}]})",
      "GET /openapi/v3/apis/apps/v1?hash=0\n\n",
      "GET /apis\n\n",
      "GET /api\n\tAccept:application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList;"
      "q=0.5,*/*\tIf-None-Match:\"a\"\tAccept-Encoding:gzip;q=0.1, *\n",
      "GET /api/v1/namespaces?limit=1&continue=s2.3.-1.0.61&includeObject=Metadata\n"
      "\tAccept:application/yaml;as=Table;v=v1;g=meta.k8s.io,application/vnd.kubernetes.protobuf\n",
      "GET /api/v1/pods\n\tImpersonate-User:system:serviceaccount:a:b\tImpersonate-Group:g\t"
      "Impersonate-Uid:1\tImpersonate-Extra-a%2Fb:c\tAudit-ID:d\tUser-Agent:e/1\n",
      "GET /apis\n\tAuthorization:Bearer abcdef.0123456789abcdef\n",
      "GET /apis\n\tConnection:Upgrade\tUpgrade:websocket\t"
      "Sec-WebSocket-Protocol:base64url.bearer.authorization.k8s.io.amFuZQ, v5.channel.k8s.io\n",
      "GET /api/v1/namespaces/default/pods/p/log?tailLines=1&sinceSeconds=-1\n\n",
  };
  return kSeeds;
}
