#include "service_environment.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <map>
#include <optional>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/proxy.hpp"

namespace skiff::install {
namespace {

// By name in upper case. A variable without a value is removed from the file.
using VariableChanges = std::map<std::string, std::optional<std::string>>;

// As in Go, the upper-case spelling takes precedence unless it is empty.
std::optional<std::string> proxy_setting(const std::string& name) {
  const char* value = std::getenv(name.c_str());
  const char* other = std::getenv(lower(name).c_str());
  if (value == nullptr || (*value == '\0' && other != nullptr)) value = other;
  if (value == nullptr) return std::nullopt;
  return value;
}

// The service has another working directory.
std::string absolute_path(std::string_view path) {
  std::error_code empty_path;
  return std::filesystem::absolute(path, empty_path);
}

Result<VariableChanges> changed_variables() {
  VariableChanges changes;
  for (const char* name : {"HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"}) {
    changes[name] = proxy_setting(name);
  }
  if (!changes["HTTP_PROXY"] && !changes["HTTPS_PROXY"]) {
    std::erase_if(changes, [](const auto& change) { return !change.second; });
  }
  if (const char* file = std::getenv("SSL_CERT_FILE")) {
    changes["SSL_CERT_FILE"] = absolute_path(file);
  }
  if (const char* list = std::getenv("SSL_CERT_DIR")) {
    std::vector<std::string> directories = split_nonempty<std::string>(list, ":");
    std::ranges::transform(directories, directories.begin(), absolute_path);
    changes["SSL_CERT_DIR"] = join(directories, ":");
  }
  if (const char* hosts = std::getenv("SKIFF_PLAIN_HTTP_HOSTS")) {
    changes["SKIFF_PLAIN_HTTP_HOSTS"] = hosts;
  }
  for (const auto& [name, value] : changes) {
    if (!value || value->empty()) continue;
    if (value->find_first_of("'\n") != std::string::npos) {
      return bad_request(fmt::format("{} contains a quote or a line break{}", name,
                                     name.starts_with("HTTP") ? "; percent-encode it" : ""));
    }
    if (name.starts_with("HTTP")) SKIFF_CHECK(annotate(http::ProxyServer::parse(*value), name));
  }
  return changes;
}

}  // namespace

Result<void> save_service_environment(const std::string& path) {
  SKIFF_TRY(const VariableChanges changes, changed_variables());
  if (changes.empty()) return {};
  const Result<std::string> saved = files::read(path);
  SKIFF_CHECK(ignore_error(Code::not_found, saved));
  std::string text;
  for (std::string_view rest = saved ? std::string_view(*saved) : ""; !rest.empty();) {
    const std::string_view line = next_token(rest, '\n');
    if (!changes.contains(upper(trim(line.substr(0, line.find('=')))))) {
      text += fmt::format("{}\n", line);
    }
  }
  for (const auto& [name, value] : changes) {
    if (value) text += fmt::format("{}='{}'\n", name, *value);
  }
  return files::write_private(path, text);
}

}  // namespace skiff::install
