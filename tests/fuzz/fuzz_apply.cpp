// Input: three lines of JSON: fieldsV1, a live Pod, and a configuration to apply to it.
#include "apply/field_set.hpp"
#include "fuzz.hpp"
#include "skiff/api/apply.hpp"
#include "skiff/api/codec.hpp"

using namespace skiff::api;

namespace {

std::string_view take_line(std::string_view& text) {
  const auto end = text.find('\n');
  const std::string_view line = text.substr(0, end);
  text.remove_prefix(end == std::string_view::npos ? text.size() : end + 1);
  return line;
}

void check_set(const Value& fields) {
  const auto set = FieldSet::read(to_json(fields), false);
  if (!set) return;
  const std::string written = set->to_json();
  const auto again = FieldSet::read(written, true);
  SKIFF_ASSERT(again && *again == *set, "a set that was written reads as the same set");
  SKIFF_ASSERT(again->to_json() == written, "one set has one spelling");
  FieldSet none = *set;
  none.subtract(*set);
  SKIFF_ASSERT(none.empty(), "a set without itself is empty");
  FieldSet same = *set;
  same.add(*set);
  same.intersect(*set);
  SKIFF_ASSERT(same == *set && same.contains(*set), "a set with itself is itself");
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  std::string_view text(reinterpret_cast<const char*>(data), size);
  const auto fields = parse_json(take_line(text));
  auto live = parse_json(take_line(text));
  const auto config = parse_json(take_line(text));
  if (!fields) return 0;
  check_set(*fields);
  const Resource& pods = *find_kind("", "v1", "Pod");
  if (!live || !config || !decode(*pods.type, *live, nullptr)) return 0;
  FieldWrite write;
  write.type = pods.type;
  write.kind = "Pod";
  write.api_version = "v1";
  write.manager = "a";
  write.now = "2026-01-01T00:00:00Z";
  const auto managed = track_fields(write, nullptr, "", *fields, *live);
  write.manager = "b";
  const auto applied = apply_configuration(write, &*live, *managed, *config, true);
  if (!applied) return 0;
  const auto again =
      apply_configuration(write, &applied->document, applied->managed_fields, *config, false);
  SKIFF_ASSERT(again && again->document == applied->document, "applying twice is no change");
  // Without any manager, the second apply attributes the object to before-first-apply, as upstream.
  SKIFF_ASSERT(applied->managed_fields.empty() || again->managed_fields == applied->managed_fields,
               "applying twice keeps the managers");
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  static constexpr std::string_view kSeeds[] = {
      R"({"f:spec":{".":{},"f:a":{},"k:{\"name\":\"c\",\"n\":1}":{".":{}},"v:\"x\"":{},"i:1":{}}})"
      "\n"
      R"({"metadata":{"name":"a","labels":{"x":"1"},"finalizers":["f","g"]},"spec":{"containers":[)"
      R"({"name":"c","image":"i","env":[{"name":"E","value":"1"}],"ports":[{"containerPort":80}]},)"
      R"({"name":"d"}],"volumes":[{"name":"v","emptyDir":{}}],"nodeSelector":{"a":"b"}}})"
      "\n"
      R"({"apiVersion":"v1","kind":"Pod","metadata":{"name":"a","finalizers":["g","h"]},"spec":{)"
      R"("containers":[{"name":"d","image":"j"},{"name":"c","env":[{"name":"F"}],"ports":[)"
      R"({"containerPort":80,"protocol":"TCP"}]}],"nodeSelector":{"a":"c"},"volumes":[]}})",
      "{}\n{}\n"
      R"({"apiVersion":"v1","kind":"Pod","metadata":{"annotations":null},"spec":null})",
  };
  return kSeeds;
}
