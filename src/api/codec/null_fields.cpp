#include "skiff/api/null_fields.hpp"

#include <map>
#include <unordered_map>

#include "codec/unset_field.hpp"
#include "skiff/api/emulation.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/api/views/meta.hpp"

namespace skiff::api {
namespace {

bool may_be_null(const Field& f) { return is_null_when_unset(f) || (is_time(f) && !f.has_pointer); }

template <bool (*is_null)(const Field&)>
class NullFieldTable {
 public:
  NullFieldTable() {
    for (const Resource& r : resources()) {
      add_kind(r.group, r.version, r.kind, r.type);
      for (const Subresource& s : r.subresources) {
        if (s.type && !s.version.empty()) add_kind(s.group, s.version, s.kind, s.type);
      }
    }
  }

  const NullFields& find(std::string_view api_version, std::string_view kind) const {
    for (auto [at, end] = by_kind_.equal_range(kind); at != end; ++at) {
      if (at->second.api_version == api_version) return *at->second.fields;
    }
    return none_;
  }

 private:
  struct Version {
    std::string api_version;
    const NullFields* fields;
  };

  void add_kind(std::string_view group, std::string_view version, std::string_view kind,
                const Type* type) {
    const GroupVersion name{std::string(group), std::string(version)};
    by_kind_.emplace(kind, Version{name.to_string(), &of_type(*type)});
  }

  // The only recursive type, JSONSchemaProps, has no null fields, so one pass is enough.
  const NullFields& of_type(const Type& type) {
    const auto [at, added] = by_type_.try_emplace(&type);
    NullFields& out = at->second;
    if (!added) return out;
    for (const Field& f : type.fields) {
      if (is_null(f)) out.names.push_back(f.name);
      const Kind element = f.kind == Kind::list ? f.element_kind : f.kind;
      if (element != Kind::object || !f.type) continue;
      const NullFields& inner = of_type(*f.type);
      if (!inner.names.empty() || !inner.nested.empty()) out.nested.emplace_back(f.name, &inner);
    }
    return out;
  }

  std::map<const Type*, NullFields> by_type_;
  std::unordered_multimap<std::string_view, Version> by_kind_;
  NullFields none_;
};

// `value` is a struct or a list of them.
void append_with_nulls(std::string& out, const NullFields& fields, const Value& value) {
  if (value.is_array()) {
    out += '[';
    for (const Value& item : value.items()) {
      if (out.back() != '[') out += ',';
      append_with_nulls(out, fields, item);
    }
    out += ']';
    return;
  }
  if (!value.is_object()) return append_json(out, value);
  out += '{';
  for (const Member& m : value.members()) {
    if (out.back() != '{') out += ',';
    append_json_string(out, m.name);
    out += ':';
    fields.append_value(out, m.name, m.value);
  }
  fields.append_absent(out, value);
  out += '}';
}

void add_nulls(const NullFields& fields, Value& value) {
  if (value.is_array()) {
    for (Value& item : value.mutable_items()) add_nulls(fields, item);
  }
  if (!value.is_object()) return;
  for (const std::string_view name : fields.names) value.member(name);
  for (const auto& [name, inner] : fields.nested) {
    if (Value* member = value.find(name)) add_nulls(*inner, *member);
  }
}

}  // namespace

const NullFields& NullFields::of(const Value& doc) {
  const metav1::TypeMeta type_meta(doc);
  return of(type_meta.api_version(), type_meta.kind());
}

const NullFields& NullFields::of(std::string_view api_version, std::string_view kind) {
  return per_release<NullFieldTable<is_null_when_unset>>().find(api_version, kind);
}

const NullFields& null_fields_to_read(std::string_view api_version, std::string_view kind) {
  return per_release<NullFieldTable<may_be_null>>().find(api_version, kind);
}

const NullFields* NullFields::inside(std::string_view name) const {
  for (const auto& [field, inner] : nested) {
    if (field == name) return inner;
  }
  return nullptr;
}

void NullFields::append_value(std::string& out, std::string_view name, const Value& value) const {
  if (const NullFields* inner = inside(name)) return append_with_nulls(out, *inner, value);
  append_json(out, value);
}

void NullFields::append_absent(std::string& out, const Value& object) const {
  for (const std::string_view name : names) {
    if (object.has(name)) continue;
    if (out.back() != '{') out += ',';
    out.append(1, '"').append(name).append("\":null");
  }
}

void add_null_fields(Value& doc) { add_nulls(NullFields::of(doc), doc); }

}  // namespace skiff::api
