#include "skiff/api/null_fields.hpp"

#include <catch2/catch_test_macros.hpp>

#include "skiff/api/object.hpp"

namespace null_fields_test {

using namespace skiff;
using namespace skiff::api;

namespace {

Value parsed_as_stored(const std::string& json) { return Object::wrap(nullptr, json)->root(); }

}  // namespace

TEST_CASE("null fields are in the text of a built-in object, and not in its document") {
  // The second is too large for the parser that shares the parts of pods.
  for (const std::string& message : {std::string("short"), std::string(100'000, 'a')}) {
    const Value pod = parse_json(R"({"kind":"Pod","apiVersion":"v1","status":{"conditions":[{},)"
                                 R"({"lastProbeTime":"2030-01-01T00:00:00Z","message":")" +
                                 message + R"("}]}})")
                          .value();
    Value complete = pod;
    add_null_fields(complete);
    CHECK(to_json(complete["status"]["conditions"].items().front()) ==
          R"({"lastProbeTime":null,"lastTransitionTime":null})");
    std::string status;
    NullFields::of(pod).append_value(status, "status", pod["status"]);
    CHECK(status == to_json(complete["status"]));
    CHECK(parsed_as_stored(to_json(complete)) == pod);
  }
}

TEST_CASE("a custom resource with the name of a built-in kind keeps its nulls") {
  for (const std::string kind : {"Pod", "Event"}) {
    const std::string json =
        R"({"kind":")" + kind + R"(","apiVersion":"example.com/v1","eventTime":null})";
    Value doc = parsed_as_stored(json);
    add_null_fields(doc);
    CHECK(to_json(doc) == json);
  }
}

}  // namespace null_fields_test
