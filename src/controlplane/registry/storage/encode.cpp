#include "storage/encode.hpp"

#include "skiff/api/null_fields.hpp"
#include "skiff/api/value.hpp"
#include "skiff/controlplane/registry/scan.hpp"

namespace skiff::registry {
namespace {

using api::Value;

constexpr std::string_view kRevision = "resourceVersion";
// Fields that selectors and merges read precede potentially large fields.
constexpr std::array<std::string_view, 4> kRootOrder{"kind", "apiVersion", "metadata", "spec"};
constexpr std::array<std::string_view, 8> kMetadataOrder{
    "name",    "generateName", "namespace",         "uid",
    kRevision, "generation",   "creationTimestamp", "labels"};

void append_name(std::string& out, std::string_view name) {
  if (out.back() != '{') out += ',';
  api::append_json_string(out, name);
  out += ':';
}

void append_metadata(Encoded& out, const Value& metadata, std::string_view managed_fields) {
  out.json += '{';
  for (const std::string_view name : kMetadataOrder) {
    if (name == kRevision) {
      append_name(out.json, name);
      out.json += '"';
      out.slot = static_cast<std::uint32_t>(out.json.size());
      out.json += '"';
    } else if (const Value* value = metadata.find(name)) {
      append_name(out.json, name);
      api::append_json(out.json, *value);
    }
  }
  for (const api::Member& m : metadata.members()) {
    if (std::find(kMetadataOrder.begin(), kMetadataOrder.end(), m.name) != kMetadataOrder.end()) {
      continue;
    }
    append_name(out.json, m.name);
    api::append_json(out.json, m.value);
  }
  if (!managed_fields.empty()) {
    append_name(out.json, "managedFields");
    out.json += managed_fields;
  }
  out.json += '}';
}

}  // namespace

Encoded encode(const Value& root, std::string_view managed_fields, std::string_view spec) {
  Encoded out;
  out.json.reserve(512 + managed_fields.size() + spec.size());
  const api::NullFields& nulls = api::NullFields::of(root);
  out.json += '{';
  for (const std::string_view name : kRootOrder) {
    const Value* value = root.find(name);
    if (name == "metadata") {
      append_name(out.json, name);
      append_metadata(out, value ? *value : root["metadata"], managed_fields);
    } else if (name == "spec" && !spec.empty()) {
      append_name(out.json, name);
      out.json += spec;
    } else if (value) {
      append_name(out.json, name);
      nulls.append_value(out.json, name, *value);
    }
  }
  for (const api::Member& m : root.members()) {
    if (std::find(kRootOrder.begin(), kRootOrder.end(), m.name) != kRootOrder.end()) continue;
    append_name(out.json, m.name);
    nulls.append_value(out.json, m.name, m.value);
  }
  nulls.append_absent(out.json, root);
  out.json += '}';
  return out;
}

std::string_view managed_fields_of(const store::Item& item) {
  return scan::find(item.value, {"metadata", "managedFields"});
}

Encoded without_revision(std::string_view json) {
  const std::string_view raw = scan::find(json, {"metadata", kRevision});
  if (raw.size() < 2) return {std::string(json)};
  const auto at = static_cast<std::uint32_t>(raw.data() - json.data() + 1);
  return {std::move(std::string(json).erase(at, raw.size() - 2)), at};
}

std::string with_revision(std::string_view json, store::Revision revision) {
  return fill_slot(without_revision(json), revision);
}

std::string fill_slot(Encoded encoded, store::Revision revision) {
  std::string& json = encoded.json;
  if (encoded.slot == store::kNoSlot) return std::move(json);
  if (revision != 0) return std::move(json.insert(encoded.slot, fmt::to_string(revision)));
  constexpr std::string_view kBeforeSlot = R"("resourceVersion":")";
  std::size_t begin = encoded.slot - kBeforeSlot.size(), end = encoded.slot + 1;
  if (json[end] == ',') {
    ++end;
  } else if (json[begin - 1] == ',') {
    --begin;
  }
  return std::move(json.erase(begin, end - begin));
}

store::ItemPtr make_item(std::string key, std::string value, store::Revision created,
                         store::Revision modified) {
  auto item = std::make_shared<store::Item>();
  item->key = std::move(key);
  item->value = std::move(value);
  item->created = created;
  item->modified = modified;
  return item;
}

store::ItemPtr with_document(const store::Item& item, const Value& doc) {
  return make_item(item.key, fill_slot(encode(doc, managed_fields_of(item)), item.modified),
                   item.created, item.modified);
}

}  // namespace skiff::registry
