#include "support_bundle.hpp"

#include <fmt/format.h>

#include <catch2/catch_test_macros.hpp>
#include <set>

#include "skiff/lib/base/text.hpp"
#include "support_lines.hpp"

namespace skiff::test::support_bundle_test {

using namespace std::string_view_literals;
using namespace diagnostics;
using api::Value;

constexpr std::string_view kProgram =
    "\x01\x02{} probe failed: {}\0skiff is ready\0failed to sync a pod\0error\0password\0"
    "failed to connect to \0Connection refused\0{}/{} nodes are available: \0Insufficient \0"
    "this is a long sentence\0"sv;

// Gives each string of the type's own fields the text "canary-TYPE.FIELD".
Value with_canaries(const api::Type& type) {
  using enum api::Kind;
  Value out = Value::object();
  for (const api::Field& field : type.fields) {
    const api::Kind kind =
        field.kind == list || field.kind == map ? field.element_kind : field.kind;
    const std::set<api::Kind> texts = {string, bytes, int_or_string, any, list};
    if (!texts.contains(kind) || !field.enums.empty()) continue;
    const std::string canary =
        fmt::format("canary-{}.{}", type.name.substr(type.name.rfind('.') + 1), field.name);
    Value one = kind == any ? Value::object({{canary, canary}}) : Value(canary);
    if (field.kind == list) one = Value::array({std::move(one)});
    if (field.kind == map) one = Value::object({{"key", std::move(one)}});
    out.set(field.name, std::move(one));
  }
  out.set("canary-future", "canary-future");
  return out;
}

TEST_CASE("a support bundle keeps no string of the schema but names") {
  // Independent of the bundle's own list, so that a new entry there needs a second look.
  const auto names = split_nonempty<std::string>(
      "action add address apiVersion architecture bootID cidr claimName clusterIP clusterIPs "
      "completedIndexes component conditionType containerID containerRuntimeVersion "
      "currentRevision driver drop except externalIPs failedIndexes fieldPath finalizers fsType "
      "generateName group holderIdentity host hostIP hostname hosts image imageID "
      "ingressClassName ip ipFamilies kernelVersion key kind kubeletVersion labels "
      "loadBalancerClass matchLabels maxSurge maxUnavailable medium mountPath name names namespace "
      "namespaces nodeName nodeSelector nominatedNodeName operatingSystem operator osImage phase "
      "podCIDR podCIDRs podIP podManagementPolicy port priorityClassName qosClass reason reference "
      "reportingComponent reportingInstance resourceClaimName resourceClaimTemplateName "
      "resourceVersion runtimeClassName schedulerName secretName selector serviceAccountName "
      "serviceName status storageClassName targetContainerName targetPort topologyKey type uid "
      "updateRevision version volumeName HostPathVolumeSource.path LocalVolumeSource.path "
      "Taint.value Toleration.value LabelSelectorRequirement.values NodeSelectorRequirement.values",
      " ");
  std::size_t omitted = 0;
  for (const api::Type* type : api::types()) {
    PublicText text(kProgram);
    const std::string json = api::to_json(harmless_object(with_canaries(*type), *type, text));
    for (std::string_view word : split(json, '"')) {
      omitted += word == kOmitted ? 1 : 0;
      if (next_token(word, '-') != "canary") continue;
      CAPTURE(word);
      CHECK((contains(names, word) || contains(names, word.substr(word.find('.') + 1))));
    }
  }
  CHECK(omitted > 300);
}

TEST_CASE("a support bundle keeps what explains a pod's state") {
  const Value pod = api::parse_json(R"({
    "metadata": {"name": "p", "labels": {"app": "a"}, "annotations": {"a": "hush"}},
    "spec": {"nodeName": "n", "restartPolicy": "Never",
      "volumes": [{"name": "v", "csi": {"driver": "d", "volumeAttributes": {"hush": "hush"}}}],
      "initContainers": [{"name": "i", "image": "ali:hush@registry/app", "command": ["hush"]}],
      "containers": [{"name": "c", "image": "app@sha256:12", "env": [{"name": "A", "value": "hush"}],
        "resources": {"requests": {"cpu": "1"}}}]},
    "status": {"conditions": [{"type": "PodScheduled", "status": "False",
        "message": "0/1 nodes are available: 1 Insufficient cpu. hush"}],
      "containerStatuses": [{"state": {"terminated": {"exitCode": 3, "message": "hush 123"}}}]}})")
                        .value();
  PublicText text(kProgram);
  const std::string json =
      api::to_json(harmless_object(pod, *api::find_resource("", "v1", "pods")->type, text));
  CAPTURE(json);
  for (const char* secret : {"hush", "123"}) CHECK(json.find(secret) == std::string::npos);
  for (const char* kept :
       {R"("nodeName":"n")", R"({"app":"a"})", "Never", "app@sha256:12", R"("name":"A")",
        R"({"cpu":"1"})", R"("exitCode":3)", "0/1 nodes are available: 1 Insufficient cpu."}) {
    CAPTURE(kept);
    CHECK(json.find(kept) != std::string::npos);
  }
}

TEST_CASE("free text keeps only the program's phrases, names and measures") {
  PublicText text(kProgram);
  text.add_name("shop/web");
  const std::pair<const char*, const char*> cases[] = {
      {"Readiness probe failed: sh -phush\nmore", "Readiness probe failed: [omitted]"},
      {"failed to connect to 10.0.0.1:5432: Connection refused",
       "failed to connect to 10.0.0.1:5432: Connection refused"},
      {"failed to connect to https://web:hush@shop/", "failed to connect to [omitted]"},
      {"\"web\" password 123456", "\"web\" [omitted]"},
      {"this is a hush", "[omitted]"},
      {"...", "[omitted]"}};
  for (const auto& [given, kept] : cases) CHECK(text.filter(given) == kept);
}

TEST_CASE("logs, metrics, checks and reports keep only listed parts") {
  PublicText text(kProgram);
  const std::string head = "2026-01-02T03:04:05.000006Z WARN  kubelet: ";
  const std::pair<const char*, const char*> entries[] = {
      {"skiff is ready", "skiff is ready"},
      {R"(failed to sync a pod pod=a/b error="\"hush\" name=hush\nConnection refused" hush=hush)",
       R"(failed to sync a pod pod=a/b error="[omitted] Connection refused" [omitted]="[omitted]")"},
      {"hush name=hush", "[omitted]"}};
  for (const auto& [given, kept] : entries) {
    CHECK(harmless_log(head + given, text) == head + kept + "\n");
  }
  CHECK(harmless_log("hush: " + head + "skiff is ready\nhush\xff\n", text) ==
        "[omitted] " + head + "skiff is ready\n[omitted]\n");
  CHECK(harmless_metrics("# TYPE a counter\na{verb=\"GET\",url=\"/hush\"} 1e+06\nhush", text) ==
        "# TYPE a counter\na{verb=\"GET\",url=\"[omitted]\"} 1e+06\n[omitted]\n");
  CHECK(harmless_checks("[+]ping ok\n[-]store failed: hush\n", text) ==
        "[+]ping ok\n[-]store failed: [omitted]\n");
  const Value report =
      api::parse_json(R"({"servers":[{"name":"s","lag":4}],"new":["s hush"]})").value();
  CHECK(api::to_json(harmless_report(report, text)) ==
        R"({"servers":[{"name":"s","lag":4}],"new":["s [omitted]"]})");
}

}  // namespace skiff::test::support_bundle_test
