#include "devices/cdi.hpp"

#include <algorithm>
#include <filesystem>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::kubelet {
namespace {

namespace fs = std::filesystem;
using api::Value;

constexpr std::size_t kMaxFile = 1 << 20;

template <class List, class Same>
bool contains_if(const List& list, Same same) {
  return std::any_of(list.begin(), list.end(), same);
}

void add_edits(const Value& edits, DeviceEdits& out) {
  for (const Value& e : edits["env"].items()) {
    const std::string& text = e.as_string();
    const std::size_t equals = std::min(text.find('='), text.size());
    out.env.emplace_back(text.substr(0, equals), text.substr(std::min(equals + 1, text.size())));
  }
  for (const Value& d : edits["deviceNodes"].items()) {
    const std::string& path = d["path"].as_string();
    const std::string& host = d["hostPath"].as_string();
    if (contains_if(out.devices, [&](const auto& known) { return known.container_path == path; }))
      continue;
    out.devices.push_back(
        {host.empty() ? path : host, path, std::string(d["permissions"].as_string_or("rwm"))});
  }
  for (const Value& m : edits["mounts"].items()) {
    runtime::Mount mount;
    mount.host_path = m["hostPath"].as_string();
    mount.container_path = m["containerPath"].as_string();
    const auto options = m["options"].items();
    mount.read_only = std::find(options.begin(), options.end(), Value("ro")) != options.end();
    mount.no_exec = std::find(options.begin(), options.end(), Value("noexec")) != options.end();
    const auto same = [&](const auto& k) { return k.container_path == mount.container_path; };
    if (!contains_if(out.mounts, same)) out.mounts.push_back(std::move(mount));
  }
  for (const Value& g : edits["additionalGids"].items()) out.groups.push_back(g.as_int());
}

}  // namespace

void DeviceEdits::apply(runtime::ContainerConfig& config) const {
  config.env.insert(config.env.end(), env.begin(), env.end());
  config.mounts.insert(config.mounts.end(), mounts.begin(), mounts.end());
  config.devices.insert(config.devices.end(), devices.begin(), devices.end());
  config.cdi_devices.insert(config.cdi_devices.end(), cdi_devices.begin(), cdi_devices.end());
  for (const auto& [key, value] : annotations) config.annotations[key] = value;
  auto& all = config.security.supplemental_groups;
  all.insert(all.end(), groups.begin(), groups.end());
}

Result<void> add_cdi_device(const std::vector<Value>& documents, const std::string& name,
                            DeviceEdits& edits) {
  const std::size_t equals = name.find('=');
  const std::string kind = name.substr(0, equals);
  const std::string device = equals == std::string::npos ? "" : name.substr(equals + 1);
  for (const Value& document : documents) {
    if (document["kind"].as_string() != kind) continue;
    for (const Value& d : document["devices"].items()) {
      if (d["name"].as_string() != device) continue;
      add_edits(document["containerEdits"], edits);
      add_edits(d["containerEdits"], edits);
      const bool has_hooks =
          !document["containerEdits"]["hooks"].empty() || !d["containerEdits"]["hooks"].empty();
      if (has_hooks && std::ranges::count(edits.cdi_devices, name) == 0)
        edits.cdi_devices.push_back(name);
      return {};
    }
  }
  return Error{Code::not_found, "unresolvable CDI devices " + name};
}

std::vector<Value> read_cdi_directories(const std::vector<std::string>& directories) {
  std::vector<Value> out;
  for (auto directory = directories.rbegin(); directory != directories.rend(); ++directory) {
    std::error_code ec;
    for (const auto& entry : fs::directory_iterator(*directory, ec)) {
      const std::string extension = entry.path().extension();
      if ((extension != ".json" && extension != ".yaml") || entry.file_size(ec) > kMaxFile)
        continue;
      const auto text = files::read(entry.path(), kMaxFile);
      auto document = text ? api::parse_yaml(*text) : text.error();  // JSON is YAML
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
