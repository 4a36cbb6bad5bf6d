// Prunes and defaults custom resources on write and on read. Sources: KEP-2332 (pruning), KEP-575
// (defaulting).
#include "crd/custom.hpp"
#include "field_path.hpp"
#include "field_reports.hpp"
#include "member_eraser.hpp"
#include "skiff/api/applied_nulls.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/lib/base/step_limit.hpp"

namespace skiff::api::custom {
namespace {

constexpr std::string_view kUnknownFieldPrefix = "unknown field ";

const Type& object_meta() {
  static const Type* type = find_type("io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta");
  return *type;
}

// Decodes as much of it as possible.
void drop_malformed_metadata(Value& metadata) {
  if (!metadata.is_object()) return;
  if (Value whole = metadata; api::decode(object_meta(), whole, nullptr))
    return metadata.swap(whole);
  std::erase_if(metadata.mutable_members(), [](const Member& m) {
    Value one = Value::object({{m.name, m.value}});
    return !api::decode(object_meta(), one, nullptr);
  });
  (void)api::decode(object_meta(), metadata, nullptr);
}

class Pruner {
 public:
  enum class IfMalformed : std::uint8_t { fail, drop };

  // `root` is the schema of a whole object, or null. `unknown` may be null.
  Pruner(const Value* root, std::vector<std::string>* unknown, IfMalformed if_malformed)
      : root_(root), unknown_(unknown), if_malformed_(if_malformed) {}

  // Not counting the fields of metadata.
  bool has_pruned() const { return has_pruned_; }

  // With a null `schema`, no field is known. `preserves` is set for the items of a list that
  // preserves unknown fields: that reaches through nested lists, but not into declared properties.
  Result<void> prune(Value& value, const Value* schema, bool preserves) {
    preserves = preserves || (schema && preserves_unknown_fields(*schema));
    if (value.is_object()) return object(value, schema, preserves);
    if (!value.is_array()) return {};
    const Value* items = schema ? schema->find("items") : nullptr;
    const std::size_t length = path_.size();
    std::size_t index = 0;
    for (Value& item : value.mutable_items()) {
      path_ = at(std::move(path_), index++);
      SKIFF_CHECK(prune(item, items, preserves));
      path_.resize(length);
    }
    return {};
  }

 private:
  Result<void> object(Value& value, const Value* schema, bool preserves) {
    const bool resource = schema && (schema == root_ || is_embedded(*schema));
    const std::size_t length = path_.size();
    MemberEraser eraser(value);
    for (Member& m : value.mutable_members()) {
      const std::string_view name = m.name;
      if (!path_.empty()) path_ += '.';
      path_ += name;
      if (resource && is_type_or_object_meta(name)) {
        if (if_malformed_ == IfMalformed::fail) {
          if (schema != root_ || !m.value.is_null()) SKIFF_CHECK(decode_meta_field(name, m.value));
        } else if (name == "metadata") {
          drop_malformed_metadata(m.value);
        } else if (!m.value.is_string()) {
          eraser.erase_later(name);
        }
      } else if (const Value* member_schema = schema ? schema_of_member(*schema, name) : nullptr) {
        SKIFF_CHECK(prune(m.value, member_schema, false));
      } else if (!preserves) {
        report(path_);
        has_pruned_ = true;
        eraser.erase_later(name);
      }
      path_.resize(length);
    }
    return {};
  }

  Result<void> decode_meta_field(std::string_view name, Value& value) {
    if (name != "metadata") {
      if (value.is_string()) return {};
      return Error{Code::bad_request, path_ + " must be a string"};
    }
    if (value.is_null()) value = Value::object();
    std::vector<std::string> unknown;
    if (auto done = api::decode(object_meta(), value, &unknown); !done) {
      if (path_ == name) return done.error();
      return Error{done.error().code, path_ + ": Invalid value: " + done.error().message};
    }
    for (const std::string& u : unknown) {
      // `unknown field "labelz"` becomes `unknown field "metadata.labelz"`.
      if (const auto field = parse_json(std::string_view(u).substr(kUnknownFieldPrefix.size())))
        report(path_ + "." + field->as_string());
    }
    return {};
  }

  void report(const std::string& path) {
    if (can_add_report(unknown_)) {
      unknown_->push_back(std::string(kUnknownFieldPrefix) + '"' + path + '"');
    }
  }

  const Value* root_;
  std::vector<std::string>* unknown_;
  IfMalformed if_malformed_;
  std::string path_;
  bool has_pruned_ = false;
};

bool may_be_null(const Value& schema) { return schema["nullable"].as_bool(); }

enum class InvalidNulls : std::uint8_t { drop, keep };

// For a schema that is not nullable.
bool refuses_null(const Value& schema) {
  return schema.has("type") || schema.has("enum") || is_int_or_string(schema);
}

// Removes nulls from non-nullable fields, unless a default will replace them.
void drop_nulls(Value& value, const Value* schema, InvalidNulls invalid = InvalidNulls::drop) {
  if (value.is_object()) {
    std::vector<Member>& members = value.mutable_members();
    std::erase_if(members, [&](Member& m) {
      if (m.value.empty() && !m.value.is_null()) return false;
      const Value* member_schema = schema ? schema_of_member(*schema, m.name) : nullptr;
      if (m.value.is_null())
        return member_schema && !may_be_null(*member_schema) && !member_schema->has("default") &&
               (invalid == InvalidNulls::drop || !refuses_null(*member_schema));
      drop_nulls(m.value, member_schema, invalid);
      return false;
    });
  } else if (value.is_array()) {
    const Value* items = schema ? schema->find("items") : nullptr;
    for (Value& item : value.mutable_items()) drop_nulls(item, items, invalid);
  }
}

const Value& charged_default(const Value& schema) {
  const Value& value = schema["default"];
  charge_visit(4 * value.footprint());  // also for the later steps, which charge nothing for it
  return value;
}

void fill_defaults(const Value* schema, Value& value) {
  if (!schema) return;
  if (value.is_null() && !may_be_null(*schema)) value = charged_default(*schema);
  apply_defaults(*schema, value);
}

}  // namespace

const Value* schema_of_member(const Value& schema, std::string_view name) {
  if (const Value* property = schema["properties"].find(name)) return property;
  const Value* additional = schema.find("additionalProperties");
  if (!additional || additional->is_object()) return additional;
  // With `true` or `false`, nothing is pruned. It is validation that refuses the latter's members.
  static const Value anything =
      Value::object({{"x-kubernetes-preserve-unknown-fields", true}, {"nullable", true}});
  return additional->is_bool() ? &anything : nullptr;
}

Result<void> decode(const Value& schema, Value& doc, std::vector<std::string>* unknown) {
  if (!doc.is_object()) return Error{Code::bad_request, "the document is not a JSON object"};
  drop_nulls(doc, &schema);
  return Pruner(&schema, unknown, Pruner::IfMalformed::fail).prune(doc, &schema, false);
}

Result<bool> prune_default(const Value& schema, Value& value) {
  Pruner pruner(nullptr, nullptr, Pruner::IfMalformed::fail);
  SKIFF_CHECK(pruner.prune(value, &schema, false));
  return pruner.has_pruned();
}

void apply_defaults(const Value& schema, Value& value) {
  if (value.is_object()) {
    // Allocates nothing, but many objects times many properties must be bounded too.
    const auto properties = schema["properties"].members();
    StepLimit::charge(properties.size());
    charge_visit(4 * properties.size() + 8 * value.size());
    for (const auto& [name, property] : properties) {
      if (!property.has("default")) continue;
      charge_visit(4 * name.size());
      if (!value.has(name)) value.set(name, charged_default(property));
    }
    for (auto& [name, member] : value.mutable_members()) {
      if (member.is_null() || member.is_object() || member.is_array())
        fill_defaults(schema_of_member(schema, name), member);
      // Its defaults may have fields that ObjectMeta lacks.
      if (name == "metadata" && is_embedded(schema)) drop_malformed_metadata(member);
    }
  } else if (value.is_array()) {
    const Value* items = schema.find("items");
    for (Value& item : value.mutable_items()) fill_defaults(items, item);
  }
}

}  // namespace skiff::api::custom

skiff::Result<void> skiff::api::decode_applied(const Type& type, Value& doc,
                                               std::vector<std::string>* unknown) {
  using custom::Pruner;
  if (!type.schema) return decode(type, doc, unknown);
  custom::drop_nulls(doc, type.schema, custom::InvalidNulls::keep);
  return Pruner(type.schema, unknown, Pruner::IfMalformed::fail).prune(doc, type.schema, false);
}

void skiff::api::drop_invalid_nulls(const Type& type, Value& doc) {
  if (type.schema) custom::drop_nulls(doc, type.schema);
}

void skiff::api::prune_stored(const Resource& resource, Value& doc) {
  using custom::Pruner;
  const Value* schema = resource.type->schema;
  custom::drop_nulls(doc, schema);
  (void)Pruner(schema, nullptr, Pruner::IfMalformed::drop).prune(doc, schema, false);
}
