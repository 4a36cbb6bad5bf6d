#include "image/index.hpp"

#include "skiff/api/record.hpp"
#include "skiff/lib/base/accounts.hpp"
#include "skiff/lib/base/memory_policy.hpp"

namespace skiff::runtime {
namespace {

constexpr std::size_t kMinIdPrefix = 6;
constexpr std::string_view kSha = "sha256:";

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

// Whether both are the same tag in the same repository, as "web:1" and "docker.io/library/web:1".
bool is_same_tag(const ImageReference& name, const std::string& text,
                 const std::string& default_registry) {
  if (!text.ends_with(name.tag)) return false;  // saves parsing most
  const auto other = ImageReference::parse(text);
  const std::string registry = default_registry.empty() ? "docker.io" : default_registry;
  return other && same_name(name, *other, default_registry) &&
         normalize_reference(name, registry).to_string() ==
             normalize_reference(*other, registry).to_string();
}

bool moves(TagOrigin origin, TagOrigin held) {
  if (origin == TagOrigin::pulled) return held != TagOrigin::loaded;
  return origin != TagOrigin::host || held <= TagOrigin::host;
}

// For an index that lacks `records_origins`.
void add_missing_origins(ImageRecord& record) {
  for (const std::string& tag : record.tags) {
    const bool pulled = is_pulled_tag(tag, record.digests);
    const bool added =
        record.origins.try_emplace(tag, pulled ? TagOrigin::pulled : TagOrigin::loaded).second;
    record.imported = record.imported || (added && !pulled);
  }
  record.imported = record.imported || !record.imported_digests.empty();
}

struct IndexFile : ImageIndex {
  std::int64_t version = 1;
  std::vector<ImageRecord> list;

  void json_fields(api::JsonFields& f) {
    f.required("version", version);
    f.required("layers", layers);
    f.omit_empty("builtinNames", builtin_names);
    if (f.reading()) records_owners = records_origins = false;
    f("recordsOwners", records_owners);
    f("recordsOrigins", records_origins);
    f.required("images", list);
  }
};

}  // namespace

void json_fields(api::JsonFields& f, ImageConfig& c) {
  f.omit_empty("entrypoint", c.entrypoint);
  f.omit_empty("cmd", c.cmd);
  f.omit_empty("env", c.env);
  f.omit_empty("workingDir", c.working_dir);
  f.omit_empty("user", c.user);
  f.omit_empty("stopSignal", c.stop_signal);
  f.omit_empty("volumes", c.volumes);
}

void json_fields(api::JsonFields& f, Image& image) {
  f("id", image.id);
  f("tags", image.tags);
  f("digests", image.digests);
  f("size", image.size);
  f("pinned", image.pinned);
  f("replaced", image.replaced);
  f.omit_empty("fromEngine", image.from_engine);
}

void json_fields(api::JsonFields& f, PullProgress& pull) {
  f("ref", pull.ref);
  f("done", pull.done);
  f("total", pull.total);
}

static void json_fields(api::JsonFields& f, TagOrigin& origin) {
  static constexpr std::string_view kNames[] = {"pulled", "host", "chosen", "loaded"};
  f.visit(api::Named{origin, kNames});
}

static void json_fields(api::JsonFields& f, ImageRecord& r) {
  f("id", r.id);
  f("tags", r.tags);
  f.omit_empty("origins", r.origins);
  f.omit_empty("imported", r.imported);
  f("digests", r.digests);
  f.omit_empty("importedDigests", r.imported_digests);
  f.omit_empty("replaced", r.replaced);
  f.omit_empty("lostOwners", r.lost_owners);
  f.omit_empty("pulledFor", r.pulled_for);
  f("layers", r.layers);
  f.omit_empty("manifest", r.manifest);
  f("config", r.config);
  std::optional<std::vector<std::string>> identities;
  if (r.access.is_restricted()) identities = r.access.identities();
  f("restrictedTo", identities);
  if (f.reading() && identities) r.access = ImageAccess::only(*identities);
}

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

TagOrigin ImageRecord::origin_of(std::string_view text, const std::string& default_registry) const {
  const auto found = origins.find(tag_for(text, default_registry));
  if (found != origins.end()) return found->second;
  return imported ? TagOrigin::loaded : TagOrigin::pulled;
}

void ImageRecord::remove_tag(const std::string& tag) {
  tags.erase(tag);
  origins.erase(tag);
}

Result<ImageIndex> ImageIndex::parse(std::string_view json) {
  SKIFF_TRY(const auto doc, api::parse_json(json, {256U << 20U, 32}));
  if (doc["version"].as_int() > 1) {
    return Error{Code::conflict, "a newer version of skiff wrote the image index"};
  }
  auto file = api::decode_record<IndexFile>(doc);
  if (!file) return annotate(file.error(), "the image index is incomplete");
  if (file->version != 1) return invalid("the image index has an invalid version");
  for (ImageRecord& r : file->list) {
    add_missing_origins(r);
    file->images[r.id] = std::move(r);
  }
  return ImageIndex(std::move(*file));
}

std::string ImageIndex::encode() const {
  IndexFile file{{.layers = layers,
                  .builtin_names = builtin_names,
                  .records_owners = records_owners,
                  .records_origins = records_origins}};
  for (const auto& [id, record] : images) file.list.push_back(record);
  return api::record_json(file);
}

Result<void> ImageIndex::check_room(const ImageRecord& record) const {
  constexpr std::size_t kSmallBytes = 16U << 10U;
  const auto size_of = [](const ImageRecord& r) {
    const std::size_t items = r.config.env.size() + r.config.cmd.size() +
                              r.config.entrypoint.size() + r.config.volumes.size();
    return api::record_json(r.config).size() + items * sizeof(std::string);
  };
  if (images.contains(record.id) || size_of(record) <= kSmallBytes) return {};
  Holdings held{{record.pulled_for, size_of(record)}};
  for (const auto& [id, other] : images) {
    if (const std::size_t size = size_of(other); size > kSmallBytes) held[other.pulled_for] += size;
  }
  if (is_within_fair_share(held, record.pulled_for, memory_share(Use::image_configs))) return {};
  return invalid(fmt::format(
      "this node has too many images with large environments or commands{}; remove some",
      record.pulled_for.empty() ? "" : ", and this namespace is among those with the most"));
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
  if (prefix.size() < kMinIdPrefix) return nullptr;
  const ImageRecord* found = nullptr;
  for (const auto& [id, r] : images) {
    if (!std::string_view(id).substr(kSha.size()).starts_with(prefix)) continue;
    if (found != nullptr) return nullptr;  // ambiguous
    found = &r;
  }
  return found;
}

void ImageIndex::tag(const std::string& id, const std::string& tag, TagOrigin origin,
                     const std::string& default_registry) {
  const auto name = ImageReference::parse(tag);
  std::vector<std::pair<ImageRecord*, std::string>> holders;
  TagOrigin result = origin;
  for (auto& [other, r] : images) {
    for (const auto& [text, held] : r.origins) {
      if (text != tag && !(name && is_same_tag(*name, text, default_registry))) continue;
      if (other != id && !moves(origin, held)) return;
      if (other == id || held == TagOrigin::chosen) result = std::max(result, held);
      holders.emplace_back(&r, text);
    }
  }
  for (const auto& [r, text] : holders) {
    if (r->id == id) {
      r->origins[text] = result;
    } else {
      r->remove_tag(text);
      r->replaced = r->tags.empty();
    }
  }
  builtin_names.erase(tag);
  const auto it = images.find(id);
  if (it == images.end()) return;
  it->second.tags.insert(tag);
  it->second.origins[tag] = result;
  it->second.replaced = false;
}

void ImageIndex::add(ImageRecord record, TagOrigin origin, const std::string& default_registry) {
  const std::set<std::string> tags = std::exchange(record.tags, {});
  const std::string id = record.id;
  auto [it, inserted] = images.try_emplace(id, record);
  if (!inserted) {
    it->second.replaced = false;
    it->second.lost_owners = record.lost_owners;
    it->second.layers = record.layers;
    it->second.config = record.config;
    if (it->second.manifest.empty()) it->second.manifest = record.manifest;
    it->second.access.extend(record.access);
    it->second.digests.merge(record.digests);
    it->second.imported_digests.merge(record.imported_digests);
    it->second.imported = it->second.imported || record.imported;
  }
  for (const auto& t : tags) tag(id, t, origin, default_registry);
  // A load may have been faster.
  if (origin == TagOrigin::host) it->second.replaced = it->second.tags.empty();
}

std::vector<std::string> ImageIndex::drop_unused_layers(const std::set<std::string>& keep) {
  std::set<std::string> used = keep;
  for (const auto& [id, r] : images) used.insert(r.layers.begin(), r.layers.end());
  std::vector<std::string> dropped;
  for (const auto& [id, size] : layers) {
    if (!used.contains(id)) dropped.push_back(id);
  }
  for (const std::string& id : dropped) layers.erase(id);
  return dropped;
}

}  // namespace skiff::runtime
