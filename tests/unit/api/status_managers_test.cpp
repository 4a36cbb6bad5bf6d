#include <catch2/catch_test_macros.hpp>
#include <random>

#include "skiff/api/apply.hpp"

namespace status_managers_test {

using namespace skiff::api;

TEST_CASE("managedFields are the same whether or not a status update parses every entry") {
  const std::array<std::pair<const char*, const char*>, 6> fields{{{"status", "phase"},
                                                                   {"status", "reason"},
                                                                   {"status", "message"},
                                                                   {"spec", "nodeName"},
                                                                   {"spec", "hostname"},
                                                                   {"metadata", "generateName"}}};
  std::mt19937 random(1);
  FieldWrite write;
  write.type = find_kind("", "v1", "Pod")->type;
  write.kind = "Pod";
  write.api_version = "v1";
  write.now = "2026-01-01T00:00:00Z";
  Value pod = parse_yaml("{metadata: {}, spec: {subdomain: a}, status: {}}").value();
  std::string managed = track_fields(write, nullptr, "", Value(), pod).value();
  for (int step = 0; step < 1000; ++step) {
    write.manager = std::array{"a", "b", "c", R"(,"fieldsV1":{)"}[random() % 4];
    const auto [part, name] = fields[random() % fields.size()];
    Value next = pod;
    next.member(part).set(name, std::to_string(step));
    if (random() % 4 == 0) next.member(part).erase(name);
    // Only compact JSON is left unparsed.
    const std::string indented = to_json(parse_json(managed).value(), 1);
    const auto tracked = track_fields(write, &pod, managed, Value(), next);
    REQUIRE(tracked == track_fields(write, &pod, indented, Value(), next));
    managed = tracked.value_or(managed);
    pod = std::move(next);
  }
}

}  // namespace status_managers_test
