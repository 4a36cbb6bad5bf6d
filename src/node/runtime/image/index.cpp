#include "image/index.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "image/digest.hpp"
#include "skiff/api/value.hpp"
#include "skiff/node/runtime/image_names.hpp"

namespace skiff::runtime {
namespace {

using api::Value;

constexpr std::size_t kMinIdPrefix = 6;
constexpr std::string_view kSha = "sha256:";

template <class Strings>
Value array_of(const Strings& strings) {
  Value v = Value::array();
  for (const auto& s : strings) v.push_back(s);
  return v;
}

template <class Strings>
Strings strings_of(const Value& array) {
  Strings out;
  for (const auto& v : array.items()) out.insert(out.end(), v.as_string());
  return out;
}

Value encode_config(const ImageConfig& c) {
  Value v = Value::object();
  if (!c.entrypoint.empty()) v.set("entrypoint", array_of(c.entrypoint));
  if (!c.cmd.empty()) v.set("cmd", array_of(c.cmd));
  if (!c.env.empty()) v.set("env", array_of(c.env));
  if (!c.working_dir.empty()) v.set("workingDir", c.working_dir);
  if (!c.user.empty()) v.set("user", c.user);
  if (!c.stop_signal.empty()) v.set("stopSignal", c.stop_signal);
  if (!c.exposed_ports.empty()) v.set("exposedPorts", array_of(c.exposed_ports));
  if (!c.volumes.empty()) v.set("volumes", array_of(c.volumes));
  for (const auto& [name, value] : c.labels) v.member("labels").set(name, value);
  return v;
}

ImageConfig decode_config(const Value& v) {
  ImageConfig c;
  c.entrypoint = strings_of<std::vector<std::string>>(v["entrypoint"]);
  c.cmd = strings_of<std::vector<std::string>>(v["cmd"]);
  c.env = strings_of<std::vector<std::string>>(v["env"]);
  c.working_dir = v["workingDir"].as_string();
  c.user = v["user"].as_string();
  c.stop_signal = v["stopSignal"].as_string();
  c.exposed_ports = strings_of<std::vector<std::string>>(v["exposedPorts"]);
  c.volumes = strings_of<std::vector<std::string>>(v["volumes"]);
  for (const auto& m : v["labels"].members()) c.labels[m.name] = m.value.as_string();
  return c;
}

bool is_hex(std::string_view s) {
  return std::all_of(s.begin(), s.end(),
                     [](char c) { return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f'); });
}

// "busybox" of "HOST/library/busybox" and of "busybox"; "" when there is no short form.
std::string familiar_name(const ImageReference& ref) {
  constexpr std::string_view kLibrary = "library/";
  const std::string_view repository = ref.repository;
  if (repository.starts_with(kLibrary)) {
    const auto rest = repository.substr(kLibrary.size());
    return rest.find('/') == std::string_view::npos ? std::string(rest) : "";
  }
  return ref.registry.empty() && repository.find('/') == std::string_view::npos
             ? std::string(repository)
             : "";
}

}  // namespace

bool same_name(const ImageReference& wanted, const ImageReference& stored,
               const std::string& default_registry) {
  if (wanted.name() == stored.name()) return true;
  if (!wanted.registry.empty() && !stored.registry.empty()) return false;
  const std::string short_name = familiar_name(wanted);
  if (!short_name.empty() && short_name == familiar_name(stored)) return true;
  const auto& host = wanted.registry.empty() ? stored.registry : wanted.registry;
  return host == canonical_registry(default_registry) && wanted.repository == stored.repository;
}

std::string ImageRecord::tag_for(std::string_view text, const std::string& default_registry) const {
  const auto ref = ImageReference::parse(text);
  if (!ref || !ref->digest.empty()) return "";
  std::string short_name_match;
  for (const auto& name : tags) {
    const auto stored = ImageReference::parse(name);
    if (!stored || stored->tag != ref->tag) continue;
    if (stored->name() == ref->name()) return name;
    if (short_name_match.empty() && same_name(*ref, *stored, default_registry))
      short_name_match = name;
  }
  return short_name_match;
}

Result<ImageIndex> ImageIndex::parse(std::string_view json) {
  SKIFF_TRY(const auto doc, api::parse_json(json, {256U << 20U, 32}));
  ImageIndex index;
  if (doc["version"].as_int() > 1) {
    return Error{Code::conflict, "a newer version of skiff wrote the image index"};
  }
  if (doc["version"].as_int() != 1 || !doc["layers"].is_object() || !doc["images"].is_array()) {
    return Error{Code::invalid, "the image index is incomplete"};
  }
  for (const auto& m : doc["layers"].members()) {
    index.layers[m.name] = static_cast<std::uint64_t>(m.value.as_int());
  }
  for (const auto& m : doc["builtinNames"].members()) {
    index.builtin_names[m.name] = m.value.as_string();
  }
  for (const auto& item : doc["images"].items()) {
    ImageRecord r;
    r.id = item["id"].as_string();
    r.tags = strings_of<std::set<std::string>>(item["tags"]);
    r.digests = strings_of<std::set<std::string>>(item["digests"]);
    r.imported_digests = strings_of<std::set<std::string>>(item["importedDigests"]);
    r.layers = strings_of<std::vector<std::string>>(item["layers"]);
    if (item.has("restrictedTo")) {
      r.access = ImageAccess::only(strings_of<std::vector<std::string>>(item["restrictedTo"]));
    }
    r.replaced = item["replaced"].as_bool();
    r.manifest = item["manifest"].as_string();
    r.config = decode_config(item["config"]);
    index.images[r.id] = std::move(r);
  }
  return index;
}

std::string ImageIndex::encode() const {
  Value doc = Value::object({{"version", 1}});
  Value sizes = Value::object();
  for (const auto& [id, size] : layers) sizes.set(id, static_cast<std::int64_t>(size));
  doc.set("layers", std::move(sizes));
  if (!builtin_names.empty()) {
    Value& names = doc.set("builtinNames", Value::object());
    for (const auto& [name, builtin] : builtin_names) names.set(name, builtin);
  }
  Value& list = doc.set("images", Value::array());
  for (const auto& [id, r] : images) {
    Value v = Value::object({{"id", id}});
    v.set("tags", array_of(r.tags));
    v.set("digests", array_of(r.digests));
    if (!r.imported_digests.empty()) v.set("importedDigests", array_of(r.imported_digests));
    if (r.access.is_restricted()) v.set("restrictedTo", array_of(r.access.identities()));
    if (r.replaced) v.set("replaced", true);
    v.set("layers", array_of(r.layers));
    if (!r.manifest.empty()) v.set("manifest", r.manifest);
    v.set("config", encode_config(r.config));
    list.push_back(std::move(v));
  }
  return api::to_json(doc);
}

const ImageRecord* ImageIndex::find(std::string_view text,
                                    const std::string& default_registry) const {
  if (const auto it = images.find(std::string(text)); it != images.end()) return &it->second;
  const auto ref = ImageReference::parse(text);
  if (ref) {
    const std::string qualified = normalize_reference(*ref, default_registry).name();
    const ImageRecord* short_name_match = nullptr;
    for (const auto& [id, r] : images) {
      // If there is a digest, the tag is ignored.
      auto known = ref->digest.empty() ? r.tags : r.digests;
      if (!ref->digest.empty()) known.insert(r.imported_digests.begin(), r.imported_digests.end());
      for (const auto& name : known) {
        const auto stored = ImageReference::parse(name);
        if (!stored || stored->tag != (ref->digest.empty() ? ref->tag : "") ||
            stored->digest != ref->digest) {
          continue;
        }
        if (stored->name() == ref->name()) return &r;
        const bool preferred = short_name_match == nullptr || stored->name() == qualified;
        if (preferred && same_name(*ref, *stored, default_registry)) short_name_match = &r;
      }
    }
    if (short_name_match != nullptr) return short_name_match;
  }
  std::string_view prefix = text;
  if (prefix.starts_with(kSha)) prefix.remove_prefix(kSha.size());
  if (prefix.size() < kMinIdPrefix || !is_hex(prefix)) return nullptr;
  const ImageRecord* found = nullptr;
  for (const auto& [id, r] : images) {
    if (!std::string_view(id).substr(kSha.size()).starts_with(prefix)) continue;
    if (found != nullptr) return nullptr;  // ambiguous
    found = &r;
  }
  return found;
}

void ImageIndex::tag(const std::string& id, const std::string& tag) {
  for (auto& [other, r] : images) {
    if (r.tags.erase(tag) != 0) r.replaced = r.tags.empty();
  }
  builtin_names.erase(tag);
  const auto it = images.find(id);
  if (it == images.end()) return;
  it->second.tags.insert(tag);
  it->second.replaced = false;
}

void ImageIndex::add(ImageRecord record) {
  const std::set<std::string> tags = std::exchange(record.tags, {});
  const std::string id = record.id;
  auto [it, inserted] = images.try_emplace(id, record);
  if (!inserted) {
    it->second.replaced = false;
    it->second.layers = record.layers;
    it->second.config = record.config;
    it->second.access.extend(record.access);
    it->second.digests.merge(record.digests);
    it->second.imported_digests.merge(record.imported_digests);
  }
  for (const auto& t : tags) tag(id, t);
}

std::vector<std::string> ImageIndex::drop_unused_layers(const std::set<std::string>& keep) {
  std::set<std::string> used = keep;
  for (const auto& [id, r] : images) used.insert(r.layers.begin(), r.layers.end());
  std::vector<std::string> dropped;
  for (auto it = layers.begin(); it != layers.end();) {
    if (used.contains(it->first)) {
      ++it;
    } else {
      dropped.push_back(it->first);
      it = layers.erase(it);
    }
  }
  return dropped;
}

}  // namespace skiff::runtime
