#include "support_bundle.hpp"

#include <catch2/catch_test_macros.hpp>

namespace skiff::test::support_bundle_test {

TEST_CASE("a support bundle contains no secrets") {
  api::Value list = api::parse_json(R"({"kind":"PodList","items":[{
    "metadata":{"name":"p","annotations":{"a":"hush"},"managedFields":[{"manager":"m"}]},
    "spec":{"nodeName":"n","containers":[{"name":"c","image":"i","args":["--password","hush"],
      "command":["sh","-c","login hush"],"env":[{"name":"TOKEN","value":"hush"},{"name":"X",
      "valueFrom":{"secretKeyRef":{"name":"s","key":"k"}}}]}]}}]})")
                        .value();
  diagnostics::redact(list);
  const std::string text = api::to_json(list);
  CHECK(text.find("hush") == std::string::npos);
  CHECK(text.find("managedFields") == std::string::npos);
  for (const char* kept : {"\"nodeName\":\"n\"", "TOKEN", "secretKeyRef", "\"image\":\"i\""}) {
    CHECK(text.find(kept) != std::string::npos);
  }
  api::Value deployment = api::parse_json(R"({"spec":{"template":{"spec":{"initContainers":[
      {"env":[{"name":"A","value":"hush"}]}]}}}})")
                              .value();
  diagnostics::redact(deployment);
  CHECK(api::to_json(deployment).find("hush") == std::string::npos);
}

}  // namespace skiff::test::support_bundle_test
