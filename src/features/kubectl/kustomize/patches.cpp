// Strategic merge patches and JSON patches of a kustomization.
//
// Kustomize's merge is not api::strategic_merge_patch: it moves patched list elements to the front,
// matches them by all list keys, and accepts directives in kinds without a schema.
#include <algorithm>
#include <cstdio>

#include "kustomize/resources.hpp"
#include "skiff/api/patch.hpp"
#include "skiff/api/schema.hpp"
#include "skiff/base/text.hpp"

namespace skiff::kubectl::kustomize {
namespace {

Result<std::string_view> directive_of(const Value& patch) {
  const std::string_view directive = patch["$patch"].as_string_or("merge");
  if (is_one_of(directive, "merge replace delete")) return directive;
  return bad_request(fmt::format("unknown patch strategy '{}'", directive));
}

bool is_same_element(const Value& a, const Value& b, const api::Field& field) {
  if (field.merge_key.empty()) return a == b;
  // Secondary keys, such as the protocol of a port, may be left out.
  return a[field.merge_key] == b[field.merge_key] &&
         std::ranges::all_of(field.list_keys, [&](std::string_view key) {
           return !a.has(key) || !b.has(key) || a[key] == b[key];
         });
}

// Kustomize silently skips an element that has "$patch: replace", or a secondary key that only the
// patch or only the base has. The result must be the same, so this only warns.
bool is_skipped(const Value& old, const Value& element, const api::Field& field) {
  const auto one_sided = [&](std::string_view key) { return old.has(key) != element.has(key); };
  const bool replaces = element["$patch"].as_string() == "replace";
  if (!replaces && std::ranges::none_of(field.list_keys, one_sided)) return false;
  fmt::print(stderr, "Warning: as in kubectl, the patch for {} in {} has no effect: {}\n",
             scalar_text(element[field.merge_key]), field.name,
             replaces ? "an element cannot have $patch: replace"
                      : "the patch and the base must both have the same keys, such as protocol");
  return true;
}

// These return null if the patch deletes the value.
Result<Value> merge_map(Value base, const Value& patch, const api::Type* type);

Result<Value> merge_list(Value base, const Value& patch, const api::Field& field) {
  std::vector<Value> rest(base.items().begin(), base.items().end());
  const auto is_directive = [](const Value& v) { return v.size() == 1 && v.has("$patch"); };
  if (const auto it = std::ranges::find_if(patch.items(), is_directive);
      it != patch.items().end()) {
    SKIFF_TRY(const std::string_view directive, directive_of(*it));
    if (directive == "delete") return Value();
    if (directive == "replace") rest.clear();
  }
  // Elements keep their positions only in lists that use a secondary key.
  const auto has_second_key = [&](const Value& v) {
    return field.list_keys.size() > 1 && v.has(field.list_keys[1]);
  };
  const bool stays = std::ranges::any_of(rest, has_second_key) ||
                     std::ranges::any_of(patch.items(), has_second_key);
  std::vector<Value> front;
  for (const Value& element : patch.items()) {
    if (is_directive(element)) continue;
    if (!field.merge_key.empty() && !element.has(field.merge_key)) {
      return bad_request(fmt::format("an element of {} has no {}", field.name, field.merge_key));
    }
    const auto old = std::ranges::find_if(
        rest, [&](const Value& v) { return is_same_element(v, element, field); });
    Value merged = element;
    if (old != rest.end() && is_skipped(*old, element, field)) {
      merged = *old;
    } else if (element.is_object()) {
      SKIFF_TRY(merged, merge_map(old == rest.end() ? Value() : *old, element, field.type));
    }
    if (old != rest.end() && stays && !merged.is_null()) {
      *old = std::move(merged);
      continue;
    }
    if (old != rest.end()) rest.erase(old);
    if (!merged.is_null()) front.push_back(std::move(merged));
  }
  std::ranges::move(rest, std::back_inserter(front));
  return Value::array(std::move(front));
}

Result<Value> merge_map(Value base, const Value& patch, const api::Type* type) {
  SKIFF_TRY(const std::string_view directive, directive_of(patch));
  if (directive == "delete") return Value();
  if (directive == "replace" || !base.is_object()) base = Value::object();
  for (const auto& [name, value] : patch.members()) {
    if (name == "$patch") continue;
    const api::Field* field = type != nullptr ? type->field(name) : nullptr;
    Value& slot = base.member(name);
    if (!slot.is_null() && !value.is_null() &&
        (slot.is_object() != value.is_object() || slot.is_array() != value.is_array())) {
      return bad_request("the patch has the wrong type for " + std::string(name));
    }
    if (value.is_object()) {
      const bool is_struct = field != nullptr && field->kind == api::Kind::object;
      SKIFF_TRY(slot, merge_map(std::move(slot), value, is_struct ? field->type : nullptr));
    } else if (value.is_array() && field != nullptr && field->merge) {
      SKIFF_TRY(slot, merge_list(std::move(slot), value, *field));
    } else {
      slot = value;
    }
    if (slot.is_null()) base.erase(name);
  }
  return base;
}

// Leaves a null object if the patch deletes it.
Result<void> merge_into(Item& item, Value patch, const Value& options) {
  const Id id = item.id();
  const bool renames = options["allowNameChange"].as_bool();
  const bool changes_kind = options["allowKindChange"].as_bool();
  if (renames || changes_kind) item.remember_id();
  patch.erase("apiVersion");
  if (!changes_kind) patch.erase("kind");
  if (!renames) patch.member("metadata").erase("name");
  patch.member("metadata").erase("namespace");
  const api::Resource* resource = api::find_kind(id.group, id.version, id.kind);
  const bool is_built_in = resource != nullptr && !id.group.starts_with("gateway.");
  const Value api_version = item.object["apiVersion"];
  SKIFF_TRY(item.object,
            merge_map(std::move(item.object), patch, is_built_in ? resource->type : nullptr));
  if (item.object.is_null()) return {};
  // "$patch: replace" removes these.
  if (!api_version.is_null()) item.object.set("apiVersion", api_version);
  if (!changes_kind) item.object.set("kind", id.kind);
  if (!renames) item.set_name(id.name);
  if (!id.ns.empty()) item.object.member("metadata").set("namespace", id.ns);
  return check_object(item.object);
}

Result<void> apply_merge_patch(const Value& patch, const Value& entry, Items& items) {
  SKIFF_CHECK(check_object(patch));
  std::vector<Item*> targets;
  if (entry["target"].is_null()) {
    targets = find_by_id(items, Id::of(patch));
    if (targets.size() != 1) {
      return bad_request(fmt::format("failed to find a unique target for {}: {} objects match",
                                     Id::of(patch).text(), targets.size()));
    }
  } else {
    SKIFF_TRY(const Selector selector, Selector::from(entry["target"]));
    for (Item& item : items) {
      if (selector.matches(item)) targets.push_back(&item);
    }
  }
  for (Item* item : targets) SKIFF_CHECK(merge_into(*item, patch, entry["options"]));
  std::erase_if(items, [](const Item& item) { return item.object.is_null(); });
  return {};
}

Result<void> apply_json_patch(const Value& operations, const Value& target, Items& items) {
  if (target.is_null()) return bad_request("a JSON patch must have a target");
  SKIFF_TRY(const Selector selector, Selector::from(target));
  for (Item& item : items) {
    if (!selector.matches(item)) continue;
    item.remember_id();
    // Kustomize keeps its own state in annotations, so patches can rely on that map.
    Value& annotations = item.object.member("metadata").member("annotations");
    if (annotations.is_null()) annotations = Value::object();
    for (Value operation : operations.items()) {
      auto done = api::json_patch(item.object, Value::array({operation}));
      // Kustomize's library also replaces members that do not exist.
      const std::string& path = operation["path"].as_string();
      const std::string last = path.substr(path.rfind('/') + 1);
      if (!done && operation["op"].as_string() == "replace" && last != "-" &&
          !parse_integer(last)) {
        operation.set("op", "add");
        if (api::json_patch(item.object, Value::array({operation}))) continue;
      }
      if (!done) return annotate(done.error(), item.original_id().text());
    }
    SKIFF_CHECK(check_object(item.object));
  }
  return {};
}

Result<void> apply_patch_text(const std::string& text, const Value& entry, Items& items) {
  SKIFF_TRY(const auto documents, parse_documents(text));
  if (documents.size() == 1 && documents[0].is_array()) {
    SKIFF_TRY(const Value operations, api::parse_yaml(text));  // as YAML 1.1, unlike objects
    return apply_json_patch(operations, entry["target"], items);
  }
  if (documents.size() > 1 && !entry["target"].is_null()) {
    return bad_request("several strategic merge patches cannot share a target");
  }
  for (const Value& patch : documents) SKIFF_CHECK(apply_merge_patch(patch, entry, items));
  return {};
}

}  // namespace

Result<void> apply_patch(const Value& entry, const Loader& loader, Items& items) {
  const std::string& path = entry["path"].as_string();
  std::string text = entry["patch"].as_string();
  if (text.empty() == path.empty()) return bad_request("a patch needs either patch or path");
  if (!path.empty()) {
    SKIFF_TRY(text, loader.read(path));
  }
  const auto done = apply_patch_text(text, entry, items);
  if (done) return {};
  return annotate(done.error(), path.empty() ? "inline patch" : "patch " + path);
}

}  // namespace skiff::kubectl::kustomize
