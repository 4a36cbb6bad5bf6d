// configMapGenerator and secretGenerator.
#include <map>

#include "kustomize/resources.hpp"
#include "output.hpp"
#include "skiff/base/text.hpp"
#include "skiff/pki/keys.hpp"

namespace skiff::kubectl::kustomize {
namespace {

using Data = std::map<std::string, std::string>;

Result<void> add_pair(Data& data, std::string_view key, std::string_view value) {
  if (key.empty()) return bad_request("a key is empty");
  if (data.emplace(key, value).second) return {};
  return bad_request(fmt::format("the key {} is repeated", key));
}

Result<void> add_env_file(Data& data, const Loader& loader, const std::string& path) {
  SKIFF_TRY(const std::string text, loader.read(path));
  if (!api::is_utf8(text)) return bad_request(path + " is not valid UTF-8");
  const std::size_t byte_order_mark = text.starts_with("\xEF\xBB\xBF") ? 3 : 0;
  for (std::string_view line : split(std::string_view(text).substr(byte_order_mark), '\n')) {
    if (line.ends_with('\r')) line.remove_suffix(1);
    line.remove_prefix(std::min(line.find_first_not_of(" \t"), line.size()));
    if (line.empty() || line[0] == '#' || line[0] == '=') continue;
    const std::string_view key = next_token(line, '=');
    SKIFF_CHECK(add_pair(data, key, line));
  }
  return {};
}

Result<Data> load_data(const Value& entry, const Loader& loader) {
  Data data;
  for (const Value& path : entry["envs"].items()) {
    SKIFF_CHECK(add_env_file(data, loader, path.as_string()));
  }
  if (const std::string& path = entry["env"].as_string(); !path.empty()) {
    SKIFF_CHECK(add_env_file(data, loader, path));
  }
  for (const Value& literal : entry["literals"].items()) {
    std::string_view value = literal.as_string();
    if (value.find('=') == std::string_view::npos) {
      return bad_request(fmt::format("invalid literal source {}, expected key=value", value));
    }
    const std::string_view key = next_token(value, '=');
    const bool quoted =
        value.size() > 1 && value[0] == value.back() && (value[0] == '"' || value[0] == '\'');
    SKIFF_CHECK(add_pair(data, key, quoted ? value.substr(1, value.size() - 2) : value));
  }
  for (const Value& file : entry["files"].items()) {
    const std::string& source = file.as_string();
    const std::size_t equals = source.find('=');
    SKIFF_TRY(const std::string bytes, loader.read(source.substr(equals + 1)));
    const std::string key = equals == std::string::npos ? source.substr(source.rfind('/') + 1)
                                                        : source.substr(0, equals);
    SKIFF_CHECK(add_pair(data, key, bytes));
  }
  return data;
}

// The line breaks are part of what is hashed.
std::string wrapped_base64(std::string_view bytes) {
  constexpr std::size_t kLineLength = 70;
  const std::string text = base64_encode(bytes);
  if (text.size() < kLineLength) return text;
  std::string out;
  for (std::size_t i = 0; i < text.size(); i += kLineLength) {
    out += text.substr(i, kLineLength) + "\n";
  }
  return out;
}

// Adds the keys of `from[field]` that `to[field]` lacks.
void inherit(Value& to, const Value& from, const char* field) {
  for (const auto& [key, value] : from[field].members()) {
    if (!to[field].has(key)) to.member(field).set(key, scalar_text(value));
  }
}

Result<Item> generate_item(const std::string& kind, const Value& entry, const Value& defaults,
                           const Loader& loader) {
  SKIFF_TRY(const Data data, load_data(entry, loader));
  Value object = Value::object({{"apiVersion", "v1"}, {"kind", kind}});
  if (kind == "Secret") {
    object.set("type", entry["type"].as_string_or("Opaque"));
    object.set("data", Value::object());
  }
  for (const auto& [key, value] : data) {
    const bool is_text = kind == "ConfigMap" && api::is_utf8(value);
    object.member(is_text || kind == "Secret" ? "data" : "binaryData")
        .set(key, is_text ? value : wrapped_base64(value));
  }
  Value metadata = Value::object({{"name", entry["name"]}});
  if (!entry["namespace"].as_string().empty()) metadata.set("namespace", entry["namespace"]);
  bool needs_hash = true;
  for (const Value* options : {&entry["options"], &defaults}) {
    inherit(metadata, *options, "labels");
    inherit(metadata, *options, "annotations");
    if ((*options)["immutable"].as_bool()) object.set("immutable", true);
    if ((*options)["disableNameSuffixHash"].as_bool()) needs_hash = false;
  }
  object.set("metadata", std::move(metadata));
  SKIFF_CHECK(check_object(object));
  return Item{.object = std::move(object), .needs_hash = needs_hash};
}

Result<void> absorb(Item item, std::string_view behavior, Items& items) {
  const auto found = find_by_id(items, item.id());
  const std::string id = item.id().text();
  if (behavior == "create") {
    if (!found.empty()) return bad_request(id + " exists; behavior must be merge or replace");
    items.push_back(std::move(item));
    return {};
  }
  if (!is_one_of(behavior, "merge replace")) {
    return bad_request("behavior must be create, merge or replace");
  }
  if (found.size() != 1) {
    return bad_request(fmt::format("cannot {} {}: {} objects match", behavior, id, found.size()));
  }
  Item& old = *found[0];
  Value& metadata = item.object.member("metadata");
  inherit(metadata, old.object["metadata"], "labels");
  inherit(metadata, old.object["metadata"], "annotations");
  metadata.set("name", old.id().name);
  metadata.erase("namespace");
  if (!old.id().ns.empty()) metadata.set("namespace", old.id().ns);
  if (behavior == "merge") {
    inherit(item.object, old.object, "data");
    inherit(item.object, old.object, "binaryData");
  }
  old.object = std::move(item.object);
  old.needs_hash = old.needs_hash && item.needs_hash;
  return {};
}

}  // namespace

Result<void> run_generators(const Value& k, const Loader& loader, Items& items) {
  for (const auto& [field, kind] :
       {std::pair("configMapGenerator", "ConfigMap"), std::pair("secretGenerator", "Secret")}) {
    for (const Value& entry : k[field].items()) {
      auto item = generate_item(kind, entry, k["generatorOptions"], loader);
      if (!item) return annotate(item.error(), field + (" " + entry["name"].as_string()));
      SKIFF_CHECK(absorb(std::move(*item), entry["behavior"].as_string_or("create"), items));
    }
  }
  return {};
}

void append_hash(Item& item) {
  const Value& object = item.object;
  const bool is_secret = object["kind"].as_string() == "Secret";
  Value hashed = Value::object({{"kind", object["kind"]}, {"name", ""}, {"data", ""}});
  if (is_secret) hashed.set("type", object["type"].as_string());
  for (const char* field : {"data", is_secret ? "stringData" : "binaryData"}) {
    if (object[field].is_object()) hashed.set(field, object[field]);
  }
  std::string suffix = pki::sha256_hex(go_json(hashed)).substr(0, 10);
  for (char& c : suffix) {  // avoids vowels and the digits that look like them
    const std::size_t at = std::string_view("013ae").find(c);
    if (at != std::string_view::npos) c = "ghkmt"[at];
  }
  item.remember_id();
  item.set_name(item.id().name + "-" + suffix);
}

}  // namespace skiff::kubectl::kustomize
