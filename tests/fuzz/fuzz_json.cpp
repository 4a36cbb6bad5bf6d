#include "fuzz.hpp"
#include "skiff/api/null_fields.hpp"
#include "skiff/api/object.hpp"
#include "skiff/api/request_text.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/api/sharing.hpp"
#include "skiff/api/utf8.hpp"
#include "skiff/lib/base/log.hpp"

using namespace skiff::api;

namespace {

void drop_nulls(const NullFields& fields, Value& value) {
  if (value.is_array()) {
    for (Value& item : value.mutable_items()) drop_nulls(fields, item);
  }
  for (const std::string_view name : fields.names) {
    if (value[name].is_null()) value.erase(name);
  }
  for (const auto& [name, inner] : fields.nested) {
    if (Value* member = value.find(name)) drop_nulls(*inner, *member);
  }
}

void check_lookups(const Value& value) {
  for (const Value& item : value.items()) check_lookups(item);
  for (const Member& m : value.members()) {
    SKIFF_ASSERT(value.find(m.name) == &m.value, "every member is found");
    check_lookups(m.value);
  }
}

void check_index(std::string_view text) {
  constexpr ParseLimits kNoLimits{.max_bytes = SIZE_MAX, .max_depth = SIZE_MAX};
  std::vector<std::string> duplicates;
  auto parsed = parse_json(text, kNoLimits, &duplicates);
  Value expected = parsed && parsed->is_object() ? std::move(*parsed) : Value::object();
  ObjectPtr object = Object::wrap(nullptr, text);
  if (Value* metadata = expected.find("metadata"); metadata && metadata->is_object()) {
    SKIFF_ASSERT(*parse_json(object->metadata_json(), kNoLimits) == *metadata, "the same metadata");
    if (const Value& entries = (*metadata)["managedFields"]; entries.is_array()) {
      SKIFF_ASSERT(*parse_json(object->managed_fields(), kNoLimits) == entries &&
                       object->managed_entries().size() == entries.size(),
                   "the same managedFields");
    }
    metadata->erase("managedFields");
  }
  drop_nulls(NullFields::of(expected), expected);
  const Value next = next_version(object->root());
  check_lookups(object->root());
  object.reset();
  SKIFF_ASSERT(next == expected, "the index equals the tree");
  SKIFF_ASSERT(!duplicates.empty() || to_json(next) == to_json(expected), "in the same order");
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  skiff::log::set_level(skiff::log::Level::error);
  check_index(text);
  const std::string utf8 = replace_invalid_utf8(text);
  SKIFF_ASSERT(replace_invalid_utf8(utf8) == utf8, "the result is valid UTF-8");
  std::vector<std::string> duplicates;
  const auto v = parse_json(text, {}, &duplicates);
  if (!v) {
    SKIFF_ASSERT(!v.error().message.empty(), "an error says what is wrong");
    return 0;
  }
  if (!duplicates.empty()) {
    const auto merged = merge_repeated_keys(*find_resource("", "v1", "pods")->type, text);
    if (merged) check_lookups(*merged);
  }
  SKIFF_ASSERT(v->depth() <= 1000, "depth is bounded");
  const std::string compact = to_json(*v);
  SKIFF_ASSERT(*parse_json(compact) == *v, "compact JSON reads back the same");
  SKIFF_ASSERT(to_json(*parse_json(compact)) == compact, "written JSON is stable");
  SKIFF_ASSERT(*parse_json(to_json(*v, 2)) == *v, "indented JSON reads back the same");
  Value copy = *v;
  SKIFF_ASSERT(copy == *v, "a copy is equal");
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  static constexpr std::string_view kSeeds[] = {
      R"({"apiVersion":"v1","kind":"Pod","metadata":{"name":"web","labels":{"app":"web"}},
          "spec":{"containers":[{"name":"a","image":"x","ports":[{"containerPort":80}]}]}})",
      R"([1,-2,0,1.5,1e10,-1E-7,123456789012345678901234567890,9223372036854775807,true,false,null])",
      "\"\\\"\\\\\\/\\b\\f\\n\\r\\t\\u0041\\ud83d\\ude00\\ud800 "
      "\xC3\xA9\xE4\xB8\x96\xF0\x9F\x98\x80\"",
      R"({"a":1,"a":2,"b":{"a":1,"a":{}},"":[{},[],""]})",
      R"({"kind":"Pod","apiVersion":"v1","metadata":{"managedFields":[{"fieldsV1":{"f:a":{}}}]},
          "spec":{"containers":[{"env":[{"a":1,"b":"\n"},{"a":1,"b":2},{"a":1,"b":2},{"a":1,"b":2},
          {"a":1,"b":2},{"a":1,"b":2}]}]},"status":{"conditions":[{"lastProbeTime":null}]}})",
      R"({"metadata":{"labels":{"a":"b"}},"metadata":{"labels":{"c":"d"},"name":null},"spec":
          {"containers":[{"name":"a"},{"image":"b"}],"containers":[{"args":["c"]}]}})",
      "[[[[[[[[]]]]]]]]",
      " \t\r\n{ \"a\" : [ 1 , 2 ] } ",
  };
  return kSeeds;
}
