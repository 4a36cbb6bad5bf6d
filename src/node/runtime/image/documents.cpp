#include "image/documents.hpp"

#include <fmt/format.h>
#include <sys/utsname.h>

#include "image/digest.hpp"
#include "skiff/api/value.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::runtime {
namespace {

using api::Value;

constexpr std::size_t kMaxLayers = 512;  // overlayfs takes 500 lower directories
constexpr std::size_t kMaxLayerUrls = 8;
constexpr api::ParseLimits kLimits{8U << 20U, 100};

std::vector<std::string> string_items(const Value& array) {
  std::vector<std::string> out;
  for (const auto& v : array.items()) out.push_back(v.as_string());
  return out;
}

std::vector<std::string> names(const Value& object) {
  std::vector<std::string> out;
  for (const auto& m : object.members()) out.push_back(m.name);
  return out;
}

// Other runtimes are written in Go, whose JSON decoder ignores the case of names and keeps the last
// match. Handwritten configurations, as for Nix's image builder, rely on that.
const Value& field_in_any_case(const Value& object, std::string_view name) {
  const Value* found = &object[name];
  for (const auto& m : object.members()) {
    if (iequals(m.name, name)) found = &m.value;
  }
  return *found;
}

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

Result<Value> object(std::string_view json, std::string_view what) {
  auto v = api::parse_json(json, kLimits);
  if (!v) return corrupt_image(fmt::format("{}: {}", what, v.error().message));
  if (!v->is_object()) return corrupt_image(fmt::format("{} is not an object", what));
  return v;
}

Result<Descriptor> descriptor(const Value& v) {
  Descriptor d;
  d.media_type = v["mediaType"].as_string();
  d.digest = v["digest"].as_string();
  d.size = static_cast<std::uint64_t>(std::max<std::int64_t>(0, v["size"].as_int()));
  for (std::string& url : string_items(v["urls"])) {
    const bool supported = url.starts_with("https://") || url.starts_with("http://");
    if (supported && d.urls.size() < kMaxLayerUrls) d.urls.push_back(std::move(url));
  }
  const Value& platform = v["platform"];
  d.architecture = go_architecture(platform["architecture"].as_string());
  d.os = lower(platform["os"].as_string());
  d.variant = platform["variant"].as_string();
  const Value& annotations = v["annotations"];
  d.name = annotations["io.containerd.image.name"].as_string();
  d.ref_name = annotations["org.opencontainers.image.ref.name"].as_string();
  if (sha256_digest_hex(d.digest).empty()) {
    return corrupt_image(fmt::format("\"{}\" is not a sha256 digest", d.digest));
  }
  return d;
}

}  // namespace

Result<ConfigDocument> parse_config(std::string_view json) {
  SKIFF_TRY(const auto doc, object(json, "its configuration"));
  ConfigDocument out;
  const Value& config = field_in_any_case(doc, "config");
  const auto c = [&](const char* name) -> const Value& { return field_in_any_case(config, name); };
  out.config.entrypoint = string_items(c("Entrypoint"));
  out.config.cmd = string_items(c("Cmd"));
  out.config.env = string_items(c("Env"));
  out.config.working_dir = c("WorkingDir").as_string();
  out.config.user = c("User").as_string();
  out.config.stop_signal = c("StopSignal").as_string();
  out.config.exposed_ports = names(c("ExposedPorts"));
  out.config.volumes = names(c("Volumes"));
  for (const auto& m : c("Labels").members()) out.config.labels[m.name] = m.value.as_string();
  out.architecture = doc["architecture"].as_string();
  out.os = doc["os"].as_string();
  for (const auto& id : string_items(doc["rootfs"]["diff_ids"])) {
    out.diff_ids.push_back(sha256_digest_hex(id));
    if (out.diff_ids.back().empty()) {
      return corrupt_image(fmt::format("\"{}\" is not a sha256 digest", id));
    }
  }
  if (out.diff_ids.size() > kMaxLayers) {
    return corrupt_image(
        fmt::format("it has {} layers; the maximum is {}", out.diff_ids.size(), kMaxLayers));
  }
  return out;
}

Result<ManifestDocument> parse_manifest(std::string_view json) {
  SKIFF_TRY(const auto doc, object(json, "its manifest"));
  ManifestDocument out;
  if (doc["schemaVersion"].as_int() == 1) {
    return Error{Code::invalid,
                 "the registry offers only a schema 1 manifest, which is obsolete: push the image "
                 "again with a current tool"};
  }
  if (doc["manifests"].is_array()) {
    out.index = true;
    for (const auto& m : doc["manifests"].items()) {
      SKIFF_TRY(auto d, descriptor(m));
      out.manifests.push_back(std::move(d));
    }
    return out;
  }
  SKIFF_TRY(out.config, descriptor(doc["config"]));
  for (const auto& l : doc["layers"].items()) {
    SKIFF_TRY(auto d, descriptor(l));
    out.layers.push_back(std::move(d));
  }
  if (out.layers.size() > kMaxLayers) {
    return corrupt_image(
        fmt::format("it has {} layers; the maximum is {}", out.layers.size(), kMaxLayers));
  }
  return out;
}

const Descriptor* choose_platform(const std::vector<Descriptor>& manifests,
                                  std::string_view architecture) {
  const std::string_view baseline = architecture == "arm64" ? "v8" : "v1";
  const auto variant_rank = [baseline](const Descriptor& d) {
    return d.variant.empty() || d.variant == baseline ? std::string_view() : d.variant;
  };
  // An arm64 CPU runs every 32-bit variant, so the newest is best. None means v7.
  const auto is_better = [&](const Descriptor& a, const Descriptor& b) {
    if (architecture != "arm") return variant_rank(a) < variant_rank(b);
    return (a.variant.empty() ? "v7" : a.variant) > (b.variant.empty() ? "v7" : b.variant);
  };
  const Descriptor* without_platform = nullptr;
  const Descriptor* best = nullptr;
  for (const auto& d : manifests) {
    // Attestations and the like are listed as platform unknown/unknown.
    if (d.os.empty() && d.architecture.empty() && without_platform == nullptr)
      without_platform = &d;
    if (d.os != "linux" || d.architecture != architecture) continue;
    if (best == nullptr || is_better(d, *best)) best = &d;
  }
  if (best != nullptr) return best;
  // Like containerd, fall back to the 32-bit architecture that these CPUs also run.
  if (architecture == "amd64") return choose_platform(manifests, "386");
  if (architecture == "arm64") return choose_platform(manifests, "arm");
  return manifests.size() == 1 ? without_platform : nullptr;
}

std::string machine_architecture() {
  utsname name{};
  ::uname(&name);
  return go_architecture(name.machine);
}

Result<std::vector<DockerArchiveEntry>> parse_docker_manifest(std::string_view json) {
  auto doc = api::parse_json(json, kLimits);
  if (!doc) return corrupt_image("manifest.json: " + doc.error().message);
  std::vector<DockerArchiveEntry> images;
  for (const auto& item : doc->items()) {
    DockerArchiveEntry image{item["Config"].as_string(), string_items(item["RepoTags"]),
                             string_items(item["Layers"])};
    if (image.config.empty()) return corrupt_image("manifest.json names no configuration");
    images.push_back(std::move(image));
  }
  if (images.empty()) return corrupt_image("manifest.json lists no image");
  return images;
}

}  // namespace skiff::runtime
