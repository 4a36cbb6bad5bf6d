#include "cluster/environment.hpp"

#include <fmt/format.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <map>

#include "skiff/api/wellknown/local_addresses.hpp"
#include "skiff/features/localcluster/namespace_init.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/proxy.hpp"

namespace skiff::localcluster {
namespace {

using Variables = std::map<std::string, std::string>;

constexpr const char* kProxyVariables[] = {"HTTP_PROXY", "HTTPS_PROXY"};
constexpr const char* kTrustVariables[] = {"SSL_CERT_FILE", "SSL_CERT_DIR"};
constexpr const char* kPlainHttpVariable = "SKIFF_PLAIN_HTTP_HOSTS";

// Gives the proxy's variables their upper-case names, which take precedence, and makes the paths
// of certificates absolute. Leaves out skiff's own variables, which the nodes lack too.
Variables shell_variables() {
  Variables out;
  for (char** entry = environ; *entry != nullptr; ++entry) {
    std::string_view value = *entry;
    const std::string name(next_token(value, '='));
    if (!name.starts_with("SKIFF_") || name == kPlainHttpVariable) out.emplace(name, value);
  }
  for (const char* name : {"HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"}) {
    const auto other = out.find(lower(name));
    if (other != out.end() && out[name].empty()) out[name] = other->second;
  }
  for (const char* name : kTrustVariables) {
    if (!out.contains(name)) continue;
    auto paths = split_nonempty<std::string>(out[name], ":");
    std::error_code ec;
    for (std::string& path : paths) path = std::filesystem::absolute(path, ec).lexically_normal();
    out[name] = join(paths, ":");
  }
  return out;
}

// Each line is NAME='VALUE'.
Result<void> save_proxy(const std::string& path, const Variables& shell) {
  std::string text;
  for (const std::string_view name :
       {"HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "SSL_CERT_FILE", "SSL_CERT_DIR"}) {
    const auto found = shell.find(std::string(name));
    if (found == shell.end()) continue;
    const std::string& value = found->second;
    if (value.find_first_of("'\n") != std::string::npos)
      return bad_request(
          fmt::format("{} contains a quote or a line break; percent-encode it", name));
    if (name.starts_with("HTTP") && !value.empty())
      SKIFF_CHECK(annotate(http::ProxyServer::parse(value), std::string(name)));
    text += fmt::format("{}='{}'\n", name, value);
  }
  return files::write_private(path, text);
}

void add_saved_proxy(const std::string& path, Variables& shell) {
  const std::string text = files::read_or_empty(path);
  for (std::string_view line : split_nonempty(text, "\n")) {
    const std::string name(next_token(line, '='));
    shell.emplace(name, trim(line, "'"));
  }
}

// For the nodes' own requests, such as those to webhooks. They get no proxy that has a login.
std::vector<std::string> node_variables(Variables shell) {
  std::vector<std::string> out;
  for (const char* name : kProxyVariables) {
    const auto proxy = http::ProxyServer::parse(shell[name]);
    if (shell[name].empty() || !proxy || proxy->login) continue;
    std::string url = shell[name];
    if (http::bypasses_proxy(proxy->url, "")) {  // it is on the host's loopback interface
      const std::size_t end = url.find("://");
      url = fmt::format("{}://{}:{}", end == std::string::npos ? "http" : url.substr(0, end),
                        kHostName, proxy->url.port);
    }
    out.push_back(fmt::format("{}={}", name, url));
  }
  if (!out.empty()) {
    out.push_back(fmt::format("NO_PROXY={},{},host.docker.internal{}{}", wellknown::kLocalNetworks,
                              kHostName, shell["NO_PROXY"].empty() ? "" : ",", shell["NO_PROXY"]));
  }
  for (const char* name : {"SSL_CERT_FILE", "SSL_CERT_DIR", kPlainHttpVariable}) {
    if (!shell[name].empty()) out.push_back(fmt::format("{}={}", name, shell[name]));
  }
  return out;
}

}  // namespace

Result<ClusterEnvironment> cluster_environment(const LocalCluster& cluster) {
  Variables shell = shell_variables();
  if (std::ranges::none_of(kProxyVariables, [&](auto name) { return shell.contains(name); })) {
    add_saved_proxy(cluster.file(kProxyFile), shell);
  } else if (const Result<void> saved = save_proxy(cluster.file(kProxyFile), shell); !saved) {
    print_err("warning: ignoring the proxy: {}\n", saved.error().message);
    for (const char* name : kProxyVariables) shell[name] = shell[lower(name)] = "";
  }
  std::string text;
  for (const auto& [name, value] : shell) text += name + '=' + value + '\0';
  UniqueFd file(::memfd_create("environment", 0));
  if (!file) return errno_error(errno, "failed to pass on the environment");
  SKIFF_CHECK(files::write_all(file.get(), text, "the environment"));
  return ClusterEnvironment{node_variables(std::move(shell)), std::move(file)};
}

Result<void> adopt_environment(UniqueFd variables) {
  SKIFF_TRY(const std::string text, files::read(fmt::format("/proc/self/fd/{}", variables.get())));
  // NOLINTBEGIN(concurrency-mt-unsafe): there is no other thread yet
  for (const char* name : {"HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"}) ::unsetenv(name);
  for (std::string_view rest = text; !rest.empty();) {
    std::string_view value = next_token(rest, '\0');
    const std::string name(next_token(value, '='));
    ::setenv(name.c_str(), std::string(value).c_str(), 1);
  }
  // NOLINTEND(concurrency-mt-unsafe)
  return {};
}

}  // namespace skiff::localcluster
