#include "image/documents.hpp"

#include <fmt/format.h>

#include "image/digest.hpp"
#include "skiff/api/record.hpp"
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
  d.architecture = go_architecture(d.architecture);
  d.os = lower(d.os);
}

static void json_fields(api::JsonFields& f, ManifestDocument& m) {
  m.index = f.in()["manifests"].is_array();
  if (m.index) return f("manifests", m.manifests);
  f.required("config", m.config);
  f("layers", m.layers);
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
  config("ExposedPorts", ObjectKeys{d.config.exposed_ports});
  config("Volumes", ObjectKeys{d.config.volumes});
  config("Labels", d.config.labels);
}

Result<ConfigDocument> parse_config(std::string_view json) {
  SKIFF_TRY(const auto doc, object(json, "its configuration"));
  SKIFF_TRY(auto out, image_document<ConfigDocument>(doc, "its configuration"));
  for (std::string& id : out.diff_ids) {
    const std::string hex = sha256_digest_hex(id);
    if (hex.empty()) return corrupt_image(fmt::format("\"{}\" is not a sha256 digest", id));
    id = hex;
  }
  if (out.diff_ids.size() > kMaxLayers) {
    return corrupt_image(
        fmt::format("it has {} layers; the maximum is {}", out.diff_ids.size(), kMaxLayers));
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
  // Like containerd, fall back to the 32-bit architecture that a 64-bit CPU also runs.
  const std::string_view fallback = architecture == "amd64"   ? "386"
                                    : architecture == "arm64" ? "arm"
                                                              : architecture;
  // Lower is better. Of 32-bit ARM variants, that is the newest.
  const auto rank = [&](const Descriptor& d) {
    const int baseline = d.architecture == "arm" ? 7 : d.architecture == "arm64" ? 8 : 1;
    const int level = d.variant.empty()
                          ? baseline
                          : parse_integer<std::uint8_t>(trim(d.variant, "vV")).value_or(99);
    return std::pair(d.architecture != architecture, d.architecture == "arm" ? -level : level);
  };
  const int newest_arm = architecture == "arm" ? 7 : 8;
  const Descriptor* best = nullptr;
  for (const auto& d : manifests) {
    // Attestations and the like are listed as platform unknown/unknown.
    if (manifests.size() == 1 && d.os.empty() && d.architecture.empty()) return &d;
    if (d.os != "linux" || (d.architecture != architecture && d.architecture != fallback)) continue;
    if (rank(d).second < -newest_arm) continue;
    if (best == nullptr || rank(d) < rank(*best)) best = &d;
  }
  return best;
}

Result<std::vector<DockerArchiveEntry>> parse_docker_manifest(std::string_view json) {
  auto images = api::parse_record<std::vector<DockerArchiveEntry>>(json, kLimits);
  if (!images) return corrupt_image("manifest.json: " + images.error().message);
  if (images->empty()) return corrupt_image("manifest.json lists no image");
  return images;
}

}  // namespace skiff::runtime
