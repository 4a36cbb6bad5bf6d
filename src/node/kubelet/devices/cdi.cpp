#include "devices/cdi.hpp"

#include <algorithm>
#include <filesystem>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::kubelet {
namespace {

namespace fs = std::filesystem;

constexpr std::size_t kMaxFile = 1 << 20;

void add_edits(const CdiEdits& edits, DeviceEdits& out) {
  for (const std::string& text : edits.env) {
    const std::size_t equals = std::min(text.find('='), text.size());
    out.env.emplace_back(text.substr(0, equals), text.substr(std::min(equals + 1, text.size())));
  }
  for (runtime::Device d : edits.device_nodes) {
    if (d.host_path.empty()) d.host_path = d.container_path;
    if (d.permissions.empty()) d.permissions = "rwm";
    if (std::ranges::count(out.devices, d.container_path, &runtime::Device::container_path) == 0)
      out.devices.push_back(std::move(d));
  }
  for (CdiMount m : edits.mounts) {
    m.read_only = std::ranges::count(m.options, "ro") > 0;
    m.no_exec = std::ranges::count(m.options, "noexec") > 0;
    if (std::ranges::count(out.mounts, m.container_path, &runtime::Mount::container_path) == 0)
      out.mounts.push_back(m);
  }
  for (const runtime::Hook& hook : edits.hooks) {
    if (std::ranges::count(out.hooks, hook) == 0) out.hooks.push_back(hook);
  }
  out.groups.insert(out.groups.end(), edits.additional_gids.begin(), edits.additional_gids.end());
}

}  // namespace

void DeviceEdits::apply(runtime::ContainerConfig& config) const {
  config.env.insert(config.env.begin(), default_env.begin(), default_env.end());
  config.env.insert(config.env.end(), env.begin(), env.end());
  config.mounts.insert(config.mounts.end(), mounts.begin(), mounts.end());
  config.devices.insert(config.devices.end(), devices.begin(), devices.end());
  config.hooks.insert(config.hooks.end(), hooks.begin(), hooks.end());
  config.cdi_devices.insert(config.cdi_devices.end(), cdi_devices.begin(), cdi_devices.end());
  for (const auto& [key, value] : annotations) config.annotations[key] = value;
  auto& all = config.security.supplemental_groups;
  all.insert(all.end(), groups.begin(), groups.end());
}

Result<void> add_cdi_device(const std::vector<CdiSpec>& documents, const std::string& name,
                            DeviceEdits& edits) {
  const std::size_t equals = name.find('=');
  const std::string kind = name.substr(0, equals);
  const std::string device = equals == std::string::npos ? "" : name.substr(equals + 1);
  for (const CdiSpec& document : documents) {
    if (document.kind != kind) continue;
    for (const CdiDevice& d : document.devices) {
      if (d.name != device) continue;
      add_edits(document.edits, edits);
      add_edits(d.edits, edits);
      const bool has_hooks = !document.edits.hooks.empty() || !d.edits.hooks.empty();
      if (has_hooks && std::ranges::count(edits.cdi_devices, name) == 0)
        edits.cdi_devices.push_back(name);
      return {};
    }
  }
  return Error{Code::not_found, "unresolvable CDI devices " + name};
}

std::vector<CdiSpec> read_cdi_directories(const std::vector<std::string>& directories) {
  std::vector<CdiSpec> out;
  for (auto directory = directories.rbegin(); directory != directories.rend(); ++directory) {
    std::error_code ec;
    for (const auto& entry : fs::directory_iterator(*directory, ec)) {
      const std::string extension = entry.path().extension();
      if ((extension != ".json" && extension != ".yaml") || entry.file_size(ec) > kMaxFile)
        continue;
      const auto text = files::read(entry.path(), kMaxFile);
      const auto yaml = text ? api::parse_yaml(*text) : text.error();  // JSON is YAML
      auto document = yaml ? api::decode_record<CdiSpec>(*yaml) : yaml.error();
      if (document) {
        out.push_back(std::move(*document));
      } else {
        log::warn("kubelet", "failed to parse CDI specification",
                  {{"file", entry.path().string()}, {"error", document.error()}});
      }
    }
  }
  return out;
}

}  // namespace skiff::kubelet
