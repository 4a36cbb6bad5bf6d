// The three-way merge of documents.
#include <map>

#include "diff.hpp"

namespace skiff::history {
namespace {

using api::Value;

// The three versions of one field. A version is null where the field is absent.
struct FieldVersions {
  const Value* base = nullptr;
  const Value* changed = nullptr;
  const Value* current = nullptr;
};

bool is_same_version(const Value* a, const Value* b) {
  return a == nullptr || b == nullptr ? a == b : *a == *b;
}

// The server omits these maps when they are empty.
bool is_omitted_when_empty(std::string_view path) {
  return path == "data" || path.ends_with("metadata.labels") ||
         path.ends_with("metadata.annotations");
}

// The list as an object whose member names identify the elements.
Value elements_by_key(const Value& list, std::string_view key) {
  Value out = Value::object();
  for (const Value& element : list.items()) out.set(merge_key_value(element, key), element);
  return out;
}

// The names of the members of `object` that `other` has too.
std::vector<std::string_view> shared_names(const Value& object, const Value& other) {
  std::vector<std::string_view> names;
  for (const api::Member& m : object.members()) {
    if (other.has(m.name)) names.push_back(m.name);
  }
  return names;
}

// The member names of `first`, with each other name of `second` after the one that it follows
// there.
std::vector<std::string_view> interleaved_names(const Value& first, const Value& second) {
  std::map<std::optional<std::string_view>, std::vector<std::string_view>> following;
  std::optional<std::string_view> shared;
  for (const api::Member& m : second.members()) {
    if (first.has(m.name)) {
      shared = m.name;
    } else {
      following[shared].push_back(m.name);
    }
  }
  std::vector<std::string_view> names = following[std::nullopt];
  for (const api::Member& m : first.members()) {
    names.push_back(m.name);
    std::ranges::copy(following[std::string_view(m.name)], std::back_inserter(names));
  }
  return names;
}

class ThreeWayMerge {
 public:
  // Returns nullopt if the field is absent from the result.
  std::optional<Value> field(const std::string& path, FieldVersions v) {
    const auto copy = [](const Value* value) {
      return value != nullptr ? std::optional(*value) : std::nullopt;
    };
    if (is_same_version(v.base, v.changed)) return copy(v.current);
    if (is_same_version(v.base, v.current) || is_same_version(v.changed, v.current))
      return copy(v.changed);
    const Value none;
    const Value& base = v.base != nullptr ? *v.base : none;
    const Value& changed = v.changed != nullptr ? *v.changed : none;
    const Value& current = v.current != nullptr ? *v.current : none;
    const auto is_map = [&](const Value& value) {
      return value.is_object() || (value.is_null() && is_omitted_when_empty(path));
    };
    if (is_map(changed) && is_map(current)) return members(path, base, changed, current);
    if (changed.is_array() && current.is_array()) {
      const std::string_view key = find_merge_key({&base, &changed, &current});
      if (!key.empty()) return elements(path, key, base, changed, current);
    }
    conflicts.push_back(path);
    return copy(v.changed);
  }

  std::vector<std::string> conflicts;

 private:
  Value members(const std::string& path, const Value& base, const Value& changed,
                const Value& current) {
    Value out = Value::object();
    for (const std::string_view name : interleaved_names(current, changed)) {
      const FieldVersions versions{base.find(name), changed.find(name), current.find(name)};
      if (auto merged = field(member_path(path, name), versions)) out.set(name, std::move(*merged));
    }
    return out;
  }

  // The order matters, as for environment variables, so it is that of the side that has changed it.
  Value elements(const std::string& path, std::string_view key, const Value& base_list,
                 const Value& changed_list, const Value& current_list) {
    const Value base = elements_by_key(base_list, key);
    const Value changed = elements_by_key(changed_list, key);
    const Value current = elements_by_key(current_list, key);
    const bool reordered = shared_names(base, changed) != shared_names(changed, base);
    Value out = Value::array();
    for (const std::string_view id :
         reordered ? interleaved_names(changed, current) : interleaved_names(current, changed)) {
      const FieldVersions versions{base.find(id), changed.find(id), current.find(id)};
      if (auto merged = field(element_path(path, key, id), versions))
        out.push_back(std::move(*merged));
    }
    return out;
  }
};

}  // namespace

Merged merge_changes(const Value& base, const Value& changed, const Value& current) {
  ThreeWayMerge merge;
  Value document = merge.field("", {&base, &changed, &current}).value_or(Value());
  return {std::move(document), std::move(merge.conflicts)};
}

}  // namespace skiff::history
