#include "skiff/api/helpers/scheduling.hpp"

#include <catch2/catch_test_macros.hpp>

#include "skiff/api/helpers/pod.hpp"

namespace scheduling_test {

using namespace skiff::api;

TEST_CASE("PersistentVolume node affinity supports every operator") {
  const std::string long_name(100, 'n');
  const std::pair<std::string, bool> rows[] = {
      {"{matchExpressions: [{key: gen, operator: Gt, values: ['3']}]}", true},
      {"{matchExpressions: [{key: gen, operator: Lt, values: ['3']}]}", false},
      {"{matchExpressions: [{key: gen, operator: Gt, values: [x]}]}", false},
      {"{matchExpressions: [{key: gen, operator: Unknown}]}", false},
      {"{matchExpressions: [{key: other, operator: DoesNotExist}]}", true},
      {"{matchFields: [{key: metadata.name, operator: In, values: [" + long_name + "]}]}", true},
      {"{matchFields: [{key: metadata.name, operator: In, values: [other]}]}", false},
      {"{}", false},
      {"{}, {matchExpressions: [{key: gen, operator: Exists}]}", true},
  };
  const Value labels = Value::object({{"gen", "5"}});
  for (const auto& [terms, allowed] : rows) {
    INFO(terms);
    const Value volume =
        parse_yaml("spec: {nodeAffinity: {required: {nodeSelectorTerms: [" + terms + "]}}}")
            .value();
    CHECK(volume_allows_node(volume, labels, long_name) == allowed);
  }
  CHECK(volume_allows_node(Value::object(), labels, "n1"));
}

TEST_CASE("a request of zero below a limit makes a pod Burstable") {
  const Value pod = parse_yaml(
                        "spec: {containers: [{resources: {limits: {cpu: '1', memory: 1Gi}, "
                        "requests: {cpu: '0', memory: 1Gi}}}]}")
                        .value();
  CHECK(qos_class(pod) == "Burstable");
}

TEST_CASE("only restartPolicy Always makes an init container a sidecar") {
  CHECK(is_sidecar(Value::object({{"restartPolicy", "Always"}})));
  CHECK_FALSE(is_sidecar(Value::object({{"restartPolicy", "OnFailure"}})));
  CHECK_FALSE(is_sidecar(Value::object()));
}

}  // namespace scheduling_test
