#include "skiff/program/cmdutil/paths.hpp"

#include <unistd.h>

#include <cstdlib>
#include <filesystem>

#include "skiff/program/cmdutil/config_files.hpp"
#include "skiff/program/cmdutil/local_user.hpp"

namespace skiff::cmdutil {

std::string normal_path(const std::string& path) {
  std::error_code ec;
  std::string out = std::filesystem::absolute(path, ec).lexically_normal();
  if (out.size() > 1 && out.ends_with('/')) out.pop_back();
  return ec ? path : out;
}

std::string default_data_dir() {
  if (::geteuid() == 0) return "/var/lib/skiff";
  const char* data = std::getenv("XDG_DATA_HOME");
  if (data != nullptr && *data != '\0') return std::string(data) + "/skiff";
  return user_home() + "/.local/share/skiff";
}

std::string installed_data_dir() {
  const auto settings = read_config_files(kInstalledConfig);
  const std::string given = settings ? settings->values["data-dir"].as_string() : "";
  // Services run in the root directory.
  return given.empty() ? default_data_dir() : normal_path(std::filesystem::path("/") / given);
}

bool path_exists(const std::string& path) { return ::access(path.c_str(), F_OK) == 0; }

}  // namespace skiff::cmdutil
