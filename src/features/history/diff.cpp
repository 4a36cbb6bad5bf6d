#include "diff.hpp"

#include <array>
#include <set>

#include "shown_text.hpp"
#include "skiff/api/editors/common.hpp"
#include "skiff/api/editors/core.hpp"

namespace skiff::history {
namespace {

using api::Value;

constexpr std::array<std::string_view, 10> kMergeKeys = {
    "name", "key",         "containerPort", "port", "mountPath",
    "type", "topologyKey", "uid",           "ip",   "host"};
constexpr std::size_t kMaxValueBytes = 120;

bool is_merge_key(const Value& list, std::string_view field) {
  std::set<std::string> seen;
  for (const Value& element : list.items()) {
    const std::string id = merge_key_value(element, field);
    if (id.empty() || !seen.insert(id).second) return false;
  }
  return true;
}

const Value* find_element(const Value& list, std::string_view field, const std::string& id) {
  for (const Value& element : list.items()) {
    if (merge_key_value(element, field) == id) return &element;
  }
  return nullptr;
}

void compare(const std::string& path, const Value* a, const Value* b, std::vector<Difference>& out);

void compare_objects(const std::string& path, const Value& a, const Value& b,
                     std::vector<Difference>& out) {
  for (const api::Member& m : a.members()) {
    compare(member_path(path, m.name), &m.value, b.find(m.name), out);
  }
  for (const api::Member& m : b.members()) {
    if (a.find(m.name) == nullptr) compare(member_path(path, m.name), nullptr, &m.value, out);
  }
}

void compare_lists(const std::string& path, const Value& a, const Value& b,
                   std::vector<Difference>& out) {
  const std::string_view field = find_merge_key({&a, &b});
  if (field.empty()) {
    const std::size_t longest = std::max(a.items().size(), b.items().size());
    for (std::size_t i = 0; i < longest; ++i) {
      compare(fmt::format("{}[{}]", path, i), i < a.items().size() ? &a.items()[i] : nullptr,
              i < b.items().size() ? &b.items()[i] : nullptr, out);
    }
    return;
  }
  for (const Value& element : a.items()) {
    const std::string id = merge_key_value(element, field);
    compare(element_path(path, field, id), &element, find_element(b, field, id), out);
  }
  for (const Value& element : b.items()) {
    const std::string id = merge_key_value(element, field);
    if (find_element(a, field, id) == nullptr)
      compare(element_path(path, field, id), nullptr, &element, out);
  }
}

void compare(const std::string& path, const Value* a, const Value* b,
             std::vector<Difference>& out) {
  if (a != nullptr && b != nullptr) {
    if (*a == *b) return;
    if (a->is_object() && b->is_object()) return compare_objects(path, *a, *b, out);
    if (a->is_array() && b->is_array()) return compare_lists(path, *a, *b, out);
  }
  // Show labels, annotations and data entry by entry.
  const bool is_added_or_removed_map =
      (a == nullptr && b != nullptr && b->is_object() && !b->members().empty()) ||
      (b == nullptr && a != nullptr && a->is_object() && !a->members().empty());
  if (is_added_or_removed_map) {
    static const Value empty = Value::object();
    return compare_objects(path, a != nullptr ? *a : empty, b != nullptr ? *b : empty, out);
  }
  out.push_back({path, a, b});
}

std::string hidden_text(const Value& v) {
  return fmt::format("({} characters, not shown)",
                     v.is_string() ? v.as_string().size() : api::to_json(v).size());
}

std::string value_text(const Value& v, bool hidden) {
  if (hidden) return hidden_text(v);
  std::string text = api::to_json(v);
  if (text.size() <= kMaxValueBytes) return text;
  std::size_t end = kMaxValueBytes;
  while (end > 0 && (static_cast<unsigned char>(text[end]) & 0xC0U) == 0x80U) --end;
  return fmt::format("{}... ({} characters)", text.substr(0, end), text.size());
}

}  // namespace

std::string merge_key_value(const Value& element, std::string_view field) {
  const Value* v = element.find(field);
  if (v == nullptr) return "";
  return v->is_string() ? v->as_string() : api::to_json(*v);
}

std::string_view find_merge_key(std::initializer_list<const Value*> lists) {
  for (const std::string_view field : kMergeKeys) {
    const auto has_key = [&](const Value* list) { return is_merge_key(*list, field); };
    if (std::ranges::all_of(lists, has_key)) return field;
  }
  return "";
}

std::string member_path(const std::string& path, std::string_view name) {
  if (name.find_first_of("./[]\" ") != std::string_view::npos) {
    return path + "[\"" + std::string(name) + "\"]";
  }
  return path.empty() ? std::string(name) : path + "." + std::string(name);
}

std::string element_path(const std::string& path, std::string_view field, std::string_view id) {
  return fmt::format("{}[{}={}]", path, field, id);
}

std::vector<Difference> differences(const Value& before, const Value& after) {
  std::vector<Difference> out;
  compare("", &before, &after, out);
  return out;
}

std::string diff_text(const std::vector<Difference>& differences, bool secret) {
  std::string out;
  for (const Difference& d : differences) {
    const bool hidden = secret && is_confidential(d.path);
    std::string line;
    if (d.before == nullptr) {
      line = "  + " + d.path + ": " + value_text(*d.after, hidden);
    } else if (d.after == nullptr) {
      line = "  - " + d.path + ": " + value_text(*d.before, hidden);
    } else {
      line = "    " + d.path + ": " + value_text(*d.before, hidden) + " \u2192 " +
             value_text(*d.after, hidden);
    }
    out += one_line(line) + "\n";
  }
  return out;
}

std::vector<ShownField> shown_fields(const Value& before, const Value& after, bool secret) {
  std::vector<ShownField> out;
  for (const Difference& d : differences(before, after)) {
    const auto text = [&](const Value* v) -> std::optional<std::string> {
      if (v == nullptr) return std::nullopt;
      if (secret && is_confidential(d.path)) return hidden_text(*v);
      return v->as_string().empty() ? api::to_json(*v) : std::string(v->as_string());
    };
    out.push_back({d.path, text(d.before), text(d.after)});
  }
  return out;
}

bool is_confidential(std::string_view path) {
  if (path.starts_with("metadata.")) return path.starts_with("metadata.annotations");
  return path != "type" && path != "immutable";
}

Value with_hidden_values(Value secret) {
  const Value original = secret;
  const api::corev1::Secret view(original);
  const auto edited = api::edit<api::corev1::Secret>(secret);
  for (const auto [key, value] : view.data()) edited.data().set(key, kHiddenValue);
  for (const auto [key, value] : view.annotations())
    edited.metadata().annotations().set(key, kHiddenValue);
  return secret;
}

Value without_type_and_metadata(Value document) {
  for (const char* name : {"kind", "apiVersion", "metadata"}) document.erase(name);
  return document;
}

Value without_status_and_versions(Value document) {
  const auto object = api::edit<api::commonv1::Object>(document);
  object.clear_status();
  const auto metadata = object.metadata();
  metadata.clear_managed_fields();
  metadata.clear_resource_version();
  metadata.clear_generation();
  metadata.clear_self_link();
  return document;
}

}  // namespace skiff::history
