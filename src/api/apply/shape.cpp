#include "apply/shape.hpp"

#include <algorithm>
#include <tuple>

#include "crd/custom.hpp"
#include "skiff/lib/base/loop_allowance.hpp"
#include "skiff/lib/base/step_limit.hpp"

namespace skiff::api {
namespace {

constexpr std::size_t kWorkPerListKey = 32;

Result<Name> step_by_value(const Value& item) {
  if (item.is_object()) {
    return bad_request("associative list without keys has an element that's a map type");
  }
  if (item.is_array()) return bad_request("not supported: associative list with lists as elements");
  if (item.is_null()) {
    return bad_request("associative list without keys has an element that's an explicit null");
  }
  std::string out = "v:";
  append_json(out, item);
  return Name(out);
}

// `["containerPort" "protocol"]`
std::string quoted_keys(const std::vector<std::string_view>& keys) {
  std::string out = "[";
  for (const std::string_view key : keys) {
    if (out.size() > 1) out += ' ';
    append_json_string(out, key);
  }
  return out + "]";
}

// A string with a format becomes Kind::time, for which server-side apply accepts any scalar.
Kind kind_of_schema(const Value& schema) {
  const String& type = schema["type"].as_string();
  if (type == "object") return Kind::object;
  if (type == "array") return Kind::list;
  if (type == "boolean") return Kind::boolean;
  if (type == "integer" || type == "number") return Kind::number;
  if (type != "string") return Kind::any;
  const String& format = schema["format"].as_string();
  return format.empty() || format == "byte" ? Kind::string : Kind::time;
}

// Unlike in pruning, this is inherited by everything below.
bool allows_undeclared(const Shape& shape) {
  return shape.below_preserved || custom::preserves_unknown_fields(*shape.schema);
}

Shape nested_shape(const Shape& parent, const Value& schema) {
  Shape out = Shape::of(schema);
  out.below_preserved = allows_undeclared(parent);
  return out;
}

// A schema without a type can declare properties too.
bool may_have_fields(const Shape& shape) {
  return shape.kind == Kind::object || (shape.kind == Kind::any && shape.schema);
}

}  // namespace

Shape Shape::of(const Field& f) {
  const bool atomic = f.atomic || (f.kind == Kind::object && f.type->atomic && !f.granular) ||
                      (f.kind == Kind::list && f.list_type == ListType::atomic);
  return {f.kind, atomic, &f, f.type, nullptr};
}

Shape Shape::of(const Value& schema) {
  const Kind kind = kind_of_schema(schema);
  const std::string_view list = schema["x-kubernetes-list-type"].as_string();
  const bool atomic = kind == Kind::list ? list != "map" && list != "set"
                                         : schema["x-kubernetes-map-type"].as_string() == "atomic";
  // An embedded object has a kind, an apiVersion and metadata, even if its schema omits them.
  static const Type* header =
      find_type("io.k8s.apimachinery.pkg.apis.meta.v1.PartialObjectMetadata");
  const bool embedded = schema["x-kubernetes-embedded-resource"].as_bool();
  return {kind, atomic, nullptr, embedded ? header : nullptr, &schema};
}

Shape Shape::item() const {
  if (schema) {
    const Value& inner = (*schema)[kind == Kind::list ? "items" : "additionalProperties"];
    return inner.is_object() ? nested_shape(*this, inner) : Shape{};
  }
  if (!field || kind == Kind::any) return {};
  // Lists in maps are atomic.
  const Kind inner = field->element_kind;
  const bool is_atomic = inner == Kind::list || (inner == Kind::object && type->atomic);
  return {inner, is_atomic, nullptr, type, nullptr};
}

Shape Shape::member(std::string_view name) const {
  if (!may_have_fields(*this)) return item();
  if (const Field* f = type ? type->field(name) : nullptr) return of(*f);
  if (!schema) return {};
  const Value* property = (*schema)["properties"].find(name);
  return property ? nested_shape(*this, *property) : item();
}

bool Shape::is_struct_field(std::string_view name) const {
  if (!may_have_fields(*this)) return false;
  if (type && type->field(name)) return true;
  return schema && (*schema)["properties"].has(name);
}

bool Shape::allows(std::string_view name) const {
  if (!may_have_fields(*this) || is_struct_field(name)) return true;
  if (!schema) return false;
  const Value& others = (*schema)["additionalProperties"];
  if (!others.is_null()) return others.is_object() || others.as_bool();
  // An object without declared properties is free-form.
  return allows_undeclared(*this) || (*schema)["properties"].empty();
}

std::vector<std::string_view> Shape::keys() const {
  std::vector<std::string_view> out;
  if (field) out.assign(field->list_keys.begin(), field->list_keys.end());
  if (schema) {
    for (const Value& key : (*schema)["x-kubernetes-list-map-keys"].items()) {
      LoopAllowance::charge(kWorkPerListKey + key.as_string().size());
      out.push_back(key.as_string());
    }
  }
  std::sort(out.begin(), out.end());
  return out;
}

std::string Shape::default_of(std::string_view key) const {
  if (schema) {
    const Value* value = (*schema)["items"]["properties"][key].find("default");
    return value ? to_json(*value) : "";
  }
  const Field* f = type ? type->field(key) : nullptr;
  if (!f) return "";
  // Upstream's schema gives a scalar that is always encoded its zero value as the default.
  if (f->default_json.empty() && f->always && !f->has_pointer)
    return f->kind == Kind::string ? "\"\"" : "0";
  return std::string(f->default_json);
}

Result<Name> item_step(const Shape& list, const std::vector<std::string_view>& keys,
                       const Value& item) {
  if (keys.empty()) return step_by_value(item);
  if (item.is_null()) {
    return bad_request("associative list with keys may not have a null element");
  }
  if (!item.is_object()) {
    return bad_request("associative list with keys may not have non-map elements");
  }
  std::string out = "k:{";
  for (const std::string_view key : keys) {
    const Value* value = item.find(key);
    const std::string implied = value ? "" : list.default_of(key);
    StepLimit::charge(implied.size());
    LoopAllowance::charge(kWorkPerListKey + key.size() + implied.size());
    if (!value && implied.empty()) continue;
    if (out.size() > 3) out += ',';
    append_json_string(out, key);
    out += ':';
    if (value) {
      append_json(out, *value);
    } else {
      out += implied;
    }
  }
  if (out.size() == 3) {
    return bad_request("associative list with keys has an element that omits all key fields " +
                       quoted_keys(keys) + " (and doesn't have default values for any key fields)");
  }
  return Name(out += '}');
}

std::vector<Item> items_of(const Shape& list, const Value& value) {
  if (value.empty()) return {};
  const std::vector<std::string_view> keys = list.keys();
  std::vector<Item> out;
  out.reserve(value.size());
  for (const Value& item : value.items()) {
    Result<Name> step = item_step(list, keys, item);
    out.push_back({step ? std::move(*step) : Name(fmt::format("i:{}", out.size())), &item});
  }
  return out;
}

std::vector<Item> sorted_items_of(const Shape& list, const Value& value) {
  std::vector<Item> items = items_of(list, value);
  std::ranges::sort(items, {}, [](const Item& item) {
    return std::tuple(std::string_view(item.step), item.value);
  });
  return items;
}

}  // namespace skiff::api
