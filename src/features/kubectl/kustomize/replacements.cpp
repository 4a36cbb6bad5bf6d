// Replacements: copy a field of one object into fields of others.
#include <algorithm>

#include "kustomize/resources.hpp"
#include "skiff/base/text.hpp"

namespace skiff::kubectl::kustomize {
namespace {

constexpr std::size_t kMaxPathLength = 100;
constexpr std::size_t kMaxValueBytes = 4U << 20U;

// Splits "spec.containers.[name=a.b].image" at the dots that are not in brackets or escaped.
std::vector<std::string> split_path(std::string_view path) {
  std::vector<std::string> out(1);
  if (path.starts_with('.')) path.remove_prefix(1);
  for (const char c : path) {
    std::string& part = out.back();
    if (c != '.' || (part.starts_with('[') && !part.ends_with(']'))) {
      part += c;
    } else if (part.ends_with('\\')) {
      part.back() = c;
    } else {
      out.emplace_back();
    }
  }
  return out;
}

struct Search {
  bool is_target = false;  // in targets, "[name=value]" has a regular expression
  bool create = false;
  std::vector<Value*> found = {};

  Result<void> descend(Value& value, std::span<const std::string> path) {
    if (path.empty()) {
      found.push_back(&value);
      return {};
    }
    if (value.is_string()) return unsupported("replacements inside the text of a field");
    if (value.is_null() && !create) return {};
    std::string_view part = path[0];
    const bool bracketed = part.starts_with('[') && part.ends_with(']');
    if (bracketed) part = part.substr(1, part.size() - 2);
    const bool is_filter = bracketed && part.find('=') != std::string_view::npos;
    if (is_filter || part == "*" || (!value.is_object() && parse_integer<std::size_t>(part))) {
      if (!value.is_array() && !value.is_null()) return {};
      SKIFF_TRY(const auto selected, elements(value.mutable_items(), part, is_filter));
      for (const std::size_t i : selected) {
        SKIFF_CHECK(descend(value.mutable_items()[i], path.subspan(1)));
      }
      return {};
    }
    if (!value.is_object() && !value.is_null()) return {};
    Value* field = create ? &value.member(part) : value.find(part);
    return field != nullptr ? descend(*field, path.subspan(1)) : Result<void>();
  }

  // The positions that "*", an index or "name=value" select.
  Result<std::vector<std::size_t>> elements(std::vector<Value>& list, std::string_view part,
                                            bool is_filter) const {
    std::vector<std::size_t> out;
    const std::string_view key = is_filter ? next_token(part, '=') : "";
    SKIFF_TRY(const auto pattern, compile(is_filter && is_target ? std::string(part) : ""));
    for (std::size_t i = 0; i < list.size(); ++i) {
      const Value& field = key.empty() ? list[i] : list[i][key];
      const bool matches = !is_filter  ? part == "*" || part == std::to_string(i)
                           : is_target ? !field.is_null() && pattern->is_in(scalar_text(field))
                                       : scalar_text(field) == part;
      if (matches) out.push_back(i);
    }
    if (out.empty() && create && (is_filter || part == std::to_string(list.size()))) {
      out.push_back(list.size());
      list.push_back(key.empty() ? Value() : Value::object({{key, part}}));
    }
    return out;
  }
};

Result<std::vector<Value*>> find_fields(Item& item, std::string_view path, Search search) {
  const auto parts = split_path(path);
  if (parts.size() > kMaxPathLength) return bad_request("a field path is too long");
  SKIFF_CHECK(search.descend(item.object, parts));
  if (!search.found.empty()) return std::move(search.found);
  return bad_request(fmt::format("unable to find field {} in {}", path, item.id().text()));
}

std::vector<std::string> split_at(std::string_view text, const std::string& delimiter) {
  std::vector<std::string> out;
  for (std::size_t end = 0; (end = text.find(delimiter)) != std::string_view::npos;) {
    out.emplace_back(text.substr(0, end));
    text.remove_prefix(end + delimiter.size());
  }
  out.emplace_back(text);
  return out;
}

bool is_scalar(const Value& value) { return !value.is_array() && !value.is_object(); }

Result<Value> source_value(const Value& source, Items& items) {
  const auto is_source = [&](const Id& id) {
    const auto is = [&](const char* field, const std::string& actual) {
      return source[field].as_string_or(actual) == actual;
    };
    return is("group", id.group) && is("version", id.version) && is("kind", id.kind) &&
           is("name", id.name) && is("namespace", id.scope());
  };
  const auto matches = [&](const Item& item) { return item.had_id(is_source); };
  if (const auto count = std::ranges::count_if(items, matches); count != 1) {
    return bad_request(fmt::format("{} objects match the source {}", count, api::to_json(source)));
  }
  const std::string_view path = source["fieldPath"].as_string_or("metadata.name");
  SKIFF_TRY(const auto fields, find_fields(*std::ranges::find_if(items, matches), path, Search()));
  const Value& value = *fields[0];
  if (value.is_null()) return bad_request(fmt::format("the source field {} is null", path));
  if (value.footprint() > kMaxValueBytes || value.depth() > kMaxPathLength) {
    return bad_request(fmt::format("the source field {} is too large", path));
  }
  const std::string& delimiter = source["options"]["delimiter"].as_string();
  if (delimiter.empty()) return value;
  const auto parts = split_at(scalar_text(value), delimiter);
  const auto index = static_cast<std::size_t>(source["options"]["index"].as_int());
  if (is_scalar(value) && index < parts.size()) return Value(parts[index]);
  return bad_request(fmt::format("options.index is out of bounds for the source field {}", path));
}

// A scalar field keeps its type. A new one gets the type that its text has in YAML.
Result<void> assign(Value& field, const Value& value, const Value& options) {
  const std::string& delimiter = options["delimiter"].as_string();
  if (!is_scalar(field) || (field.is_null() && !is_scalar(value))) {
    if (!delimiter.empty()) return bad_request("the delimiter option needs a scalar field");
    field = value;
    return {};
  }
  if (!is_scalar(value)) return bad_request("a list or map cannot replace a scalar field");
  std::string text = scalar_text(value);
  if (!delimiter.empty()) {
    auto parts = split_at(field.is_null() ? "" : scalar_text(field), delimiter);
    const std::int64_t index = options["index"].as_int();
    if (index >= 0 && index < std::ssize(parts)) {
      parts[static_cast<std::size_t>(index)] = text;
    } else {
      parts.insert(index < 0 ? parts.begin() : parts.end(), text);
    }
    text = join(parts, delimiter);
  }
  const auto typed = api::parse_json(text);
  const bool keeps_type = !field.is_string() && typed && (typed->is_number() || typed->is_bool());
  if (!keeps_type && !field.is_string() && !field.is_null()) {
    return bad_request(fmt::format("\"{}\" cannot replace {}", text, scalar_text(field)));
  }
  field = keeps_type ? *typed : Value(text);
  return {};
}

Result<void> copy_to_target(const Value& value, const Value& target, Items& items) {
  if (target["select"].is_null()) return bad_request("a target must have select");
  SKIFF_TRY(const Selector select, Selector::from(target["select"]));
  std::vector<Selector> rejects;
  for (const Value& reject : target["reject"].items()) {
    SKIFF_TRY(rejects.emplace_back(), Selector::from(reject));
  }
  const Value paths =
      target["fieldPaths"].empty() ? Value::array({"metadata.name"}) : target["fieldPaths"];
  for (Item& item : items) {
    const auto rejected = [&](const Selector& s) {
      return (s.has_id() && s.matches_id(item)) || (s.has_labels() && s.matches_labels(item));
    };
    if (!select.matches(item) || std::ranges::any_of(rejects, rejected)) continue;
    for (const Value& path : paths.items()) {
      const Search search{.is_target = true, .create = target["options"]["create"].as_bool()};
      SKIFF_TRY(const auto fields, find_fields(item, path.as_string(), search));
      for (Value* field : fields) SKIFF_CHECK(assign(*field, value, target["options"]));
    }
    SKIFF_CHECK(check_object(item.object));
  }
  return {};
}

Result<void> replace_fields(const Value& replacement, Items& items) {
  SKIFF_CHECK(check_replacement(replacement));
  Value value = replacement["sourceValue"];
  if (value.is_null() == replacement["source"].is_null() || replacement["targets"].is_null()) {
    return bad_request("a replacement must have one source and at least one target");
  }
  if (value.is_null()) {
    SKIFF_TRY(value, source_value(replacement["source"], items));
  }
  for (const Value& target : replacement["targets"].items()) {
    SKIFF_CHECK(copy_to_target(value, target, items));
  }
  return {};
}

}  // namespace

Result<void> apply_replacement(const Value& entry, const Loader& loader, Items& items) {
  const std::string& path = entry["path"].as_string();
  if (path.empty()) return replace_fields(entry, items);
  if (entry.size() > 1) return bad_request("a replacement with a path cannot have other fields");
  SKIFF_TRY(const std::string text, loader.read(path));
  SKIFF_TRY(const Value loaded, api::parse_yaml(text));
  for (const Value& replacement : loaded.is_array() ? loaded.items() : std::span(&loaded, 1)) {
    SKIFF_CHECK(replace_fields(replacement, items));
  }
  return {};
}

}  // namespace skiff::kubectl::kustomize
