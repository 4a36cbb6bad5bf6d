#include "skiff/program/daemon/proxy_environment.hpp"

#include <cstdlib>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/proxy.hpp"

namespace skiff::daemon {
namespace {

// Appends a line for the variable if it is set. The upper-case spelling takes precedence.
Result<void> append_variable(std::string& text, const std::string& name) {
  const char* value = std::getenv(name.c_str());
  const char* other = std::getenv(lower(name).c_str());
  if (value == nullptr || (*value == '\0' && other != nullptr)) value = other;
  if (value == nullptr) return {};
  if (std::string_view(value).find_first_of("'\n") != std::string_view::npos) {
    return bad_request(name + " contains a quote or a line break; percent-encode it");
  }
  if (name.starts_with("HTTP") && *value != '\0') {
    SKIFF_CHECK(annotate(http::ProxyServer::parse(value), name));
  }
  text += name + "='" + value + "'\n";
  return {};
}

}  // namespace

void exempt_cluster_from_proxy(const NodeOptions& node, const std::string& joined_server) {
  std::vector<std::string> list{".svc", "." + node.cluster.domain,
                                node.cluster.cluster_cidr.to_string(),
                                node.cluster.service_cidr.to_string(), comma_separated(node.ips)};
  if (node.binds_one_address()) list.push_back(node.bind_address.to_string());
  if (const auto server = http::Url::parse(joined_server)) list.push_back(server->host);
  std::erase(list, "");
  http::set_proxy_exceptions(join(list, ","));
}

Result<void> save_proxy_environment(const std::string& path) {
  std::string text;
  for (const char* name : {"HTTP_PROXY", "HTTPS_PROXY"}) SKIFF_CHECK(append_variable(text, name));
  if (text.empty()) return {};
  for (const char* name : {"NO_PROXY", "SSL_CERT_FILE", "SSL_CERT_DIR"}) {
    SKIFF_CHECK(append_variable(text, name));
  }
  return files::write_private(path, text);
}

std::vector<std::string> local_proxy_environment(const std::string& path, const std::string& direct,
                                                 const std::string& loopback_host,
                                                 const std::string& host_root) {
  const Result<std::string> text = files::read(path);
  if (!text) return {};
  std::vector<std::string> variables;
  std::string no_proxy = direct + "," + loopback_host;
  for (std::string_view line : split_nonempty(*text, "\n")) {
    const std::string name(next_token(line, '='));
    const std::string value(trim(line, "'"));
    const auto proxy = http::ProxyServer::parse(value);
    if (name == "NO_PROXY") {
      no_proxy += "," + value;
    } else if (name.starts_with("HTTP") && proxy && http::bypasses_proxy(proxy->url, "")) {
      const std::size_t at = value.rfind('@'), scheme_end = value.find("://");
      std::string scheme_and_user = "http://";
      if (scheme_end != std::string::npos) scheme_and_user = value.substr(0, scheme_end + 3);
      if (at != std::string::npos) scheme_and_user = value.substr(0, at + 1);
      variables.push_back(
          fmt::format("{}={}{}:{}", name, scheme_and_user, loopback_host, proxy->url.port));
    } else if (name.starts_with("SSL_CERT_") && value.starts_with('/')) {
      variables.push_back(name + "=" + host_root + value);
    } else {
      variables.push_back(name + "=" + value);
    }
  }
  variables.push_back("NO_PROXY=" + no_proxy);
  return variables;
}

}  // namespace skiff::daemon
