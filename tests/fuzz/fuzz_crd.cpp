// Fuzzes CRD schemas together with custom resources: validation, CEL rules, pruning, defaulting,
// server-side apply, tables and OpenAPI.
#include "fuzz.hpp"
#include "shared_cluster.hpp"
#include "skiff/lib/base/text.hpp"

using namespace skiff;
using api::Value;

namespace {

const std::string kDefinitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const std::string kThings = "/apis/example.com/v1/things";
constexpr const char* kApply = "application/apply-patch+yaml";

Value parse_line(std::string_view& rest) {
  auto value = api::parse_json(next_token(rest, '\n'));
  return value ? std::move(*value) : Value();
}

std::string definition(Value schema) {
  static const Value base = *api::parse_json(R"({
    "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
    "metadata": {"name": "things.example.com"},
    "spec": {"group": "example.com", "scope": "Cluster", "names": {"plural": "things", "kind": "Thing"},
      "versions": [{"name": "v1", "served": true, "storage": true, "subresources": {"status": {}},
        "additionalPrinterColumns": [{"name": "A", "type": "integer", "jsonPath": ".spec.a"},
                                     {"name": "B", "type": "date", "jsonPath": ".spec.b"}]}]}})");
  Value root = Value::object({{"type", "object"}});
  root.member("properties").set("spec", std::move(schema));
  Value crd = base;
  Value& version = crd.member("spec").member("versions").mutable_items().front();
  version.member("schema").set("openAPIV3Schema", std::move(root));
  return api::to_json(crd);
}

std::string thing(Value spec) {
  return api::to_json(Value::object({{"apiVersion", "example.com/v1"},
                                     {"kind", "Thing"},
                                     {"metadata", Value::object({{"name", "x"}})},
                                     {"spec", std::move(spec)}}));
}

// Returns false if the write was refused.
bool check_write(test::Cluster& cluster, const test::Recorder& written) {
  test::check_response(written);
  if (written.status >= 300) return false;
  const test::Recorder read = cluster.get(kThings + "/x");
  SKIFF_ASSERT(api::parse_json(read.body).value() == api::parse_json(written.body).value(),
               "a custom resource is read as it was admitted");
  return true;
}

}  // namespace

// Three lines of JSON: the schema of `spec`, a spec to create, and a spec to apply.
extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  std::string_view rest(reinterpret_cast<const char*>(data), size);
  Value schema = parse_line(rest);
  if (!schema.is_object()) return 0;
  test::Cluster& cluster = test::shared_cluster(1000);
  const test::Recorder defined =
      cluster.send("PATCH", kDefinitions + "/things.example.com?fieldManager=a",
                   definition(std::move(schema)), kApply);
  test::check_response(defined);
  if (defined.status >= 300) return 0;
  if (defined.status == 201) {  // what the CRD controller does
    cluster.send("PATCH", kDefinitions + "/things.example.com/status",
                 R"({"status":{"acceptedNames":{"plural":"things","kind":"Thing"},
                     "conditions":[{"type":"Established","status":"True"}]}})",
                 "application/merge-patch+json");
  }
  if (size % 8 == 0) test::check_response(cluster.get("/openapi/v3/apis/example.com/v1"));

  check_write(cluster, cluster.send("POST", kThings, thing(parse_line(rest))));
  check_write(cluster, cluster.send("PATCH", kThings + "/x?fieldManager=b&force=true",
                                    thing(parse_line(rest)), kApply));
  test::Call table{.target = kThings};
  table.headers.add("Accept", "application/json;as=Table;v=v1;g=meta.k8s.io");
  const test::Recorder listed = cluster.send_request(std::move(table));
  SKIFF_ASSERT(listed.status == 200 && api::parse_json(listed.body), "the kind can be listed");
  test::check_response(cluster.send("DELETE", kThings + "/x", ""));
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  static constexpr std::string_view kSeeds[] = {
      R"({"type":"object","required":["a"],"properties":{"a":{"type":"integer","format":"int32","minimum":1,"maximum":9,"exclusiveMaximum":true,"multipleOf":2,"default":2},"b":{"type":"string","format":"date-time","nullable":true}}})"
      "\n"
      R"({"a":4,"b":"2026-01-01T00:00:00Z","unknown":1})"
      "\n"
      R"({"b":null})",
      R"({"type":"array","maxItems":5,"minItems":1,"x-kubernetes-list-type":"map","x-kubernetes-list-map-keys":["k"],"items":{"type":"object","required":["k"],"properties":{"k":{"type":"string","maxLength":9,"minLength":1,"pattern":"^[a-z]+$"},"v":{"type":"number","enum":[1,2.5]}},"x-kubernetes-validations":[{"rule":"self.v >= oldSelf.v"}]}})"
      "\n"
      R"([{"k":"a","v":1},{"k":"b"}])"
      "\n"
      R"([{"k":"a","v":2.5}])",
      R"x({"type":"object","maxProperties":4,"additionalProperties":{"type":"string","maxLength":20,"format":"duration"},"x-kubernetes-map-type":"atomic","x-kubernetes-validations":[{"rule":"self.all(k, self[k] < duration('1h'))","messageExpression":"'too long: ' + string(size(self))","reason":"FieldValueForbidden","fieldPath":".a"}]})x"
      "\n"
      R"({"a":"5m"})"
      "\n"
      R"({"a":"2h"})",
      R"({"type":"object","properties":{"a":{"x-kubernetes-int-or-string":true,"anyOf":[{"type":"integer"},{"type":"string"}]},"e":{"type":"object","x-kubernetes-embedded-resource":true,"x-kubernetes-preserve-unknown-fields":true}},"oneOf":[{"required":["a"]},{"required":["e"]}],"not":{"required":["z"]},"allOf":[{"minProperties":1}]})"
      "\n"
      R"({"a":"5%"})"
      "\n"
      R"({"e":{"apiVersion":"v1","kind":"Pod","metadata":{"name":"p","labels":{"a":"b"}},"x":[1]}})",
      R"x({"type":"object","default":{},"properties":{"s":{"type":"array","maxItems":9,"x-kubernetes-list-type":"set","items":{"type":"string","maxLength":40,"format":"cidr"}},"b":{"type":"string","format":"byte"},"d":{"type":"string","format":"date"},"u":{"type":"string","format":"uuid"},"t":{"type":"boolean","default":true}},"x-kubernetes-validations":[{"rule":"!oldSelf.hasValue() || self.s == oldSelf.value().s","optionalOldSelf":true,"message":"m"}]})x"
      "\n"
      R"({"s":["10.0.0.0/8"],"b":"YQ==","d":"2026-02-28","u":"123e4567-e89b-12d3-a456-426614174000"})"
      "\n"
      R"({"s":["fd00::/8"]})",
  };
  return kSeeds;
}
