#include "diff.hpp"

#include <algorithm>
#include <array>
#include <set>

#include "changed_lines.hpp"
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

// A long text is cut to the part that begins at about byte `from`.
std::string shortened(const std::string& text, std::size_t from) {
  if (text.size() <= kMaxValueBytes) return text;
  const auto boundary = [&](std::size_t at) {
    at = std::min(at, text.size());
    while (at > 0 && (static_cast<unsigned char>(text[at]) & 0xC0U) == 0x80U) --at;
    return at;
  };
  const std::size_t begin = boundary(from);
  const std::size_t end = boundary(from + kMaxValueBytes);
  return fmt::format("{}{}{} ({} characters)", begin > 0 ? "..." : "",
                     text.substr(begin, end - begin), end < text.size() ? "..." : "", text.size());
}

// Where to cut two versions of a text, so that their first difference is visible.
std::size_t cut_before_difference(const std::string& a, const std::string& b) {
  const auto same = static_cast<std::size_t>(std::ranges::mismatch(a, b).in1 - a.begin());
  return same < kMaxValueBytes / 2 ? 0 : same - (kMaxValueBytes / 4);
}

// The differences with each side as `format` writes it. A change to a file, such as in a ConfigMap,
// becomes one field for each group of changed lines.
std::vector<ShownField> formatted_fields(const std::vector<Difference>& differences, bool secret,
                                         std::string (*format)(const Value&)) {
  const auto is_file = [](const Value& v) {
    return v.as_string().size() > kMaxValueBytes && std::ranges::count(v.as_string(), '\n') > 1;
  };
  const auto format_lines = [&](const std::string& lines) { return format(Value(lines)); };
  std::vector<ShownField> out;
  for (const Difference& d : differences) {
    const bool hidden = secret && is_confidential(d.path);
    if (!hidden && d.before != nullptr && d.after != nullptr && is_file(*d.before) &&
        is_file(*d.after)) {
      for (const ChangedLines& c : changed_lines(d.before->as_string(), d.after->as_string())) {
        out.push_back({fmt::format("{}, line {}", d.path, c.line), c.before.transform(format_lines),
                       c.after.transform(format_lines)});
      }
      continue;
    }
    const auto text = [&](const Value* v) -> std::optional<std::string> {
      if (v == nullptr) return std::nullopt;
      return hidden ? hidden_text(*v) : format(*v);
    };
    out.push_back({d.path, text(d.before), text(d.after)});
  }
  return out;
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
  const auto as_json = [](const Value& v) { return api::to_json(v); };
  std::string out;
  for (const ShownField& f : formatted_fields(differences, secret, as_json)) {
    std::string line;
    if (!f.before) {
      line = "  + " + f.path + ": " + shortened(f.after.value_or(""), 0);
    } else if (!f.after) {
      line = "  - " + f.path + ": " + shortened(*f.before, 0);
    } else {
      const std::size_t from = cut_before_difference(*f.before, *f.after);
      line = "    " + f.path + ": " + shortened(*f.before, from) + " \u2192 " +
             shortened(*f.after, from);
    }
    out += one_line(line) + "\n";
  }
  return out;
}

std::vector<ShownField> shown_fields(const Value& before, const Value& after, bool secret) {
  return formatted_fields(differences(before, after), secret, [](const Value& v) {
    return v.as_string().empty() ? api::to_json(v) : std::string(v.as_string());
  });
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
