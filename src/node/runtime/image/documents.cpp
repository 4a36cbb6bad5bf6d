#include "image/documents.hpp"

#include <fmt/format.h>

#include "image/digest.hpp"
#include "skiff/api/record.hpp"
#include "skiff/lib/base/budget.hpp"
#include "skiff/lib/base/shorten.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::runtime {
namespace {

constexpr std::size_t kMaxLayers = 512;  // overlayfs takes 500 lower directories
constexpr std::size_t kMaxLayerUrls = 8;
constexpr api::ParseLimits kLimits{8U << 20U, 100};

// A set as Go has it: the keys of an object. Only for reading.
struct ObjectKeys {
  std::vector<std::string>& keys;

  void json_fields(api::JsonFields& f) {
    if (!f.expect(api::Value::Type::object)) return;
    for (const auto& member : f.in().members()) keys.push_back(member.name);
  }
};

// Translates the names of uname(2), which image indexes contain too.
std::string go_architecture(std::string_view name) {
  const std::string machine = lower(name);
  if (machine == "x86_64" || machine == "x86-64") return "amd64";
  if (machine == "aarch64" || machine == "arm64") return "arm64";
  if (machine.starts_with("arm")) return "arm";
  if (machine == "i686" || machine == "i386") return "386";
  return machine;  // ppc64le, s390x, riscv64 and loong64 have the same names
}

// A manifest may list other content among its layers, such as signatures.
bool is_layer_type(std::string_view type) {
  return type.empty() || type.starts_with("application/vnd.oci.image.layer.") ||
         type.starts_with("application/vnd.docker.image.rootfs.");
}

// "v7", "7" and "v7.0" are 7. Without a variant, it is the usual one. Unknown ones are 0.
int variant_level(const Descriptor& d) {
  if (d.variant.empty()) return d.architecture == "arm" ? 7 : d.architecture == "arm64" ? 8 : 1;
  std::string_view number = trim(d.variant, "vV");
  if (number.ends_with(".0")) number.remove_suffix(2);
  return parse_integer<std::uint8_t>(number).value_or(0);
}

Error corrupt_image(std::string reason) {
  return {Code::invalid, "corrupt image: " + std::move(reason)};
}

Result<api::Value> object(std::string_view json, std::string_view what) {
  auto v = api::parse_json(json, kLimits);
  if (!v) return corrupt_image(fmt::format("{}: {}", what, v.error().message));
  if (!v->is_object()) return corrupt_image(fmt::format("{} is not an object", what));
  return v;
}

template <class T>
Result<T> image_document(const api::Value& document, std::string_view what) {
  Result<T> out = api::decode_record<T>(document);
  if (!out) return corrupt_image(fmt::format("{}: {}", what, out.error().message));
  return out;
}

}  // namespace

// These documents are only read. Entries are checked one by one, because millions of empty ones
// would take far more memory than their text.
static void json_fields(api::JsonFields& f, Descriptor& d) {
  f("mediaType", d.media_type);
  f("digest", d.digest);
  f("size", d.size);
  f("urls", d.urls);
  f.object("platform")("architecture", d.architecture);
  f.object("platform")("os", d.os);
  f.object("platform")("variant", d.variant);
  f.object("annotations")("io.containerd.image.name", d.name);
  f.object("annotations")("org.opencontainers.image.ref.name", d.ref_name);
  if (sha256_digest_hex(d.digest).empty()) f.object("digest").fail("is not a sha256 digest");
  std::erase_if(d.urls, [](const std::string& url) {
    return !url.starts_with("https://") && !url.starts_with("http://");
  });
  d.urls.resize(std::min(d.urls.size(), kMaxLayerUrls));
  if (d.architecture == "armel") d.variant = "v6";
  if (d.architecture == "armhf") d.variant = "v7";
  d.architecture = go_architecture(d.architecture);
  d.os = d.os.empty() && !d.architecture.empty() ? "linux" : lower(d.os);
}

static void json_fields(api::JsonFields& f, ManifestDocument& m) {
  m.index = f.in()["manifests"].is_array();
  if (m.index) return f("manifests", m.manifests);
  f.required("config", m.config);
  f("layers", m.layers);
  std::erase_if(m.layers, [](const Descriptor& d) { return !is_layer_type(d.media_type); });
}

static void json_fields(api::JsonFields& f, DockerArchiveEntry& entry) {
  f("Config", entry.config);
  f("RepoTags", entry.tags);
  f("Layers", entry.layers);
  if (entry.config.empty()) f.fail("names no configuration");
}

static void json_fields(api::JsonFields& f, ConfigDocument& d) {
  f("architecture", d.architecture);
  f("os", d.os);
  f.object("rootfs")("diff_ids", d.diff_ids);
  // Other runtimes are written in Go. Handwritten configurations, as for Nix's image builder, rely
  // on its decoder.
  f.ignore_case();
  api::JsonFields config = f.object("config");
  config("Entrypoint", d.config.entrypoint);
  config("Cmd", d.config.cmd);
  config("Env", d.config.env);
  config("WorkingDir", d.config.working_dir);
  config("User", d.config.user);
  config("StopSignal", d.config.stop_signal);
  config("Volumes", ObjectKeys{d.config.volumes});
}

// The store keeps these settings in memory, and each container gets a copy. Labels and ports are
// large in some ordinary images, and are not read.
static Result<void> check_config_size(const api::Value& doc) {
  constexpr std::size_t kMaxBytes = 256U << 10U, kMaxWordBytes = 4096;
  Budget bytes(kMaxBytes);
  for (const api::Member& section : doc.members()) {
    if (lower(section.name) != "config") continue;
    for (const api::Member& setting : section.value.members()) {
      const std::string name = lower(setting.name);
      if (name == "labels" || name == "exposedports") continue;
      const std::size_t size = setting.value.footprint();
      if (bytes.spend(size) && (size <= kMaxWordBytes || (name != "user" && name != "stopsignal")))
        continue;
      return corrupt_image(
          fmt::format("its configuration is too large at \"{}\"", shorten(setting.name, 64)));
    }
  }
  if (const std::size_t layers = doc["rootfs"]["diff_ids"].size(); layers > kMaxLayers)
    return corrupt_image(fmt::format("it has {} layers; the maximum is {}", layers, kMaxLayers));
  return {};
}

Result<ConfigDocument> parse_config(std::string_view json) {
  SKIFF_TRY(const auto doc, object(json, "its configuration"));
  SKIFF_CHECK(check_config_size(doc));
  SKIFF_TRY(auto out, image_document<ConfigDocument>(doc, "its configuration"));
  for (std::string& id : out.diff_ids) {
    const std::string hex = sha256_digest_hex(id);
    if (hex.empty()) return corrupt_image(fmt::format("\"{}\" is not a sha256 digest", id));
    id = hex;
  }
  return out;
}

Result<ManifestDocument> parse_manifest(std::string_view json) {
  SKIFF_TRY(const auto doc, object(json, "its manifest"));
  if (doc["schemaVersion"].as_int() == 1) {
    return Error{Code::invalid,
                 "the registry offers only a schema 1 manifest, which is obsolete: push the image "
                 "again with a current tool"};
  }
  SKIFF_TRY(auto out, image_document<ManifestDocument>(doc, "its manifest"));
  if (out.layers.size() > kMaxLayers) {
    return corrupt_image(
        fmt::format("it has {} layers; the maximum is {}", out.layers.size(), kMaxLayers));
  }
  return out;
}

const Descriptor* choose_platform(const std::vector<Descriptor>& manifests,
                                  std::string_view architecture) {
  // In order of preference. A 64-bit CPU also runs the 32-bit architecture.
  std::vector<std::pair<std::string_view, int>> platforms;
  if (architecture != "arm") platforms.emplace_back(architecture, architecture == "arm64" ? 8 : 1);
  if (architecture == "amd64") platforms.emplace_back("386", 1);
  if (architecture.starts_with("arm")) {
    for (int level = architecture == "arm" ? 7 : 8; level >= 5; --level) {
      platforms.emplace_back("arm", level);
    }
  }
  for (const auto& [name, level] : platforms) {
    for (const Descriptor& d : manifests) {
      if (d.os == "linux" && d.architecture == name && variant_level(d) == level) return &d;
    }
  }
  // Attestations and the like are listed as platform unknown/unknown.
  const auto unspecified = std::ranges::find_if(
      manifests, [](const Descriptor& d) { return d.os.empty() && d.architecture.empty(); });
  return unspecified == manifests.end() ? nullptr : &*unspecified;
}

Result<std::vector<DockerArchiveEntry>> parse_docker_manifest(std::string_view json) {
  auto images = api::parse_record<std::vector<DockerArchiveEntry>>(json, kLimits);
  if (!images) return corrupt_image("manifest.json: " + images.error().message);
  if (images->empty()) return corrupt_image("manifest.json lists no image");
  return images;
}

}  // namespace skiff::runtime
