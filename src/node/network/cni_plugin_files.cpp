#include "cni_plugin_files.hpp"

#include <unistd.h>

#include <filesystem>

#include "cni_plugin_protocol.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/linux/host_changes.hpp"

namespace skiff::network {
namespace {

std::string plugin_config_path(const std::string& directory) {
  return directory + "/10-skiff.conflist";
}

// A copy, because a link would not resolve in the pods that look for plugins.
Result<void> install_program(const std::string& directory) {
  namespace fs = std::filesystem;
  const fs::path self = "/proc/self/exe", path = fs::path(directory) / cni::kBuiltinType;
  std::error_code ec;
  const fs::file_time_type built = fs::last_write_time(self, ec);
  if (ec) return errno_error(ec.value(), "failed to read " + self.string());
  if (fs::last_write_time(path, ec) == built && fs::file_size(path, ec) == fs::file_size(self, ec))
    return {};
  SKIFF_CHECK(sys::create_host_directories(directory));
  const fs::path temporary = path.string() + ".new";
  for (const fs::path& file : {path, temporary})
    sys::record_host_change({sys::HostChange::Kind::file, file});
  fs::copy_file(self, temporary, fs::copy_options::overwrite_existing, ec);
  if (!ec) fs::last_write_time(temporary, built, ec);
  if (!ec) fs::rename(temporary, path, ec);
  if (ec) return errno_error(ec.value(), "failed to write " + path.string());
  return {};
}

}  // namespace

bool has_plugin_config(const std::string& config_dir, const std::string& socket) {
  const auto text = files::read(plugin_config_path(config_dir));
  const Result<cni::Config> config = text ? cni::parse_config(*text) : text.error();
  return config && std::ranges::any_of(config->plugins, [&](const cni::Plugin& plugin) {
           const auto own = api::decode_record<cni::BuiltinConfig>(plugin.document);
           return plugin.type == cni::kBuiltinType && own && own->socket == socket;
         });
}

Result<void> install_plugin(const PluginOptions& options) {
  SKIFF_CHECK(install_program(options.cni.plugin_dirs.front()));
  if (has_plugin_config(options.cni.config_dir, options.socket)) return {};
  const cni::Plugin plugin{cni::kBuiltinType,
                           {{"bandwidth", true}},
                           api::encode_record(cni::BuiltinConfig{options.socket})};
  const cni::Config config{"1.0.0", "skiff", {plugin}};
  const std::string path = plugin_config_path(options.cni.config_dir);
  SKIFF_CHECK(sys::create_host_directories(options.cni.config_dir));
  sys::record_host_change({sys::HostChange::Kind::file, path});
  return files::write_public(path, api::record_json(config) + "\n");
}

void remove_plugin_config(const std::string& config_dir, const std::string& socket) {
  if (has_plugin_config(config_dir, socket)) ::unlink(plugin_config_path(config_dir).c_str());
}

}  // namespace skiff::network
