// Stores the values of a JSON text one after the other, as Go does when it decodes into a struct.
#include "codec/json_repeats.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/request_text.hpp"

namespace skiff::api {
namespace {

// Elsewhere, null leaves the earlier value.
bool is_cleared_by_null(const Field& f) {
  return f.has_pointer || f.kind == Kind::list || f.kind == Kind::map || f.kind == Kind::bytes ||
         f.kind == Kind::any || f.kind == Kind::quantity || f.kind == Kind::time ||
         f.kind == Kind::micro_time;
}

Result<void> store_field(const Type& owner, const Field& f, Value& given, Value& into);

Result<void> store_struct(const Type& type, Value& given, Value& into) {
  static constexpr Field kUnknown{.kind = Kind::any};
  if (into.is_null()) into = Value::object();
  for (Member& m : given.mutable_members()) {
    const Field* f = type.field(m.name);
    SKIFF_CHECK(store_field(type, f ? *f : kUnknown, m.value, into.member(m.name)));
  }
  return {};
}

// Consumes `given`.
Result<void> store_field(const Type& owner, const Field& f, Value& given, Value& into) {
  const bool is_any = f.kind == Kind::any;
  if (is_any || (given.is_null() && is_cleared_by_null(f))) into = nullptr;
  if (given.is_null()) return {};
  if (given.is_object() && f.type && (is_any || f.kind == Kind::object))
    return store_struct(*f.type, given, into);
  const Field element{.name = f.name, .kind = is_any ? Kind::any : f.element_kind, .type = f.type};
  if (given.is_object() && (is_any || f.kind == Kind::map)) {
    if (into.is_null()) into = Value::object();
    for (Member& m : given.mutable_members())
      SKIFF_CHECK(store_field(owner, element, m.value, into.set(m.name, nullptr)));
  } else if (given.is_array() && (is_any || f.kind == Kind::list)) {
    std::vector<Value>&from = given.mutable_items(), &to = into.mutable_items();
    to.resize(from.size());
    for (std::size_t i = 0; i < from.size(); ++i)
      SKIFF_CHECK(store_field(owner, element, from[i], to[i]));
  } else {
    Value leaf = Value::object();
    leaf.set(f.name, given);
    SKIFF_CHECK(decode(Type{.name = owner.name, .fields = {&f, 1}}, leaf, nullptr));
    into = std::move(given);
  }
  return {};
}

}  // namespace

Result<Value> merge_repeated_keys(const Type& type, std::string_view json) {
  SKIFF_TRY(Value given, parse_json_with_repeats(json));
  if (!given.is_object()) return bad_request("the document is not a JSON object");
  Value merged;
  SKIFF_CHECK(store_struct(type, given, merged));
  return merged;
}

}  // namespace skiff::api
