// Loads kubeconfig files.
#include <filesystem>

#include "skiff/api/client/http_client.hpp"
#include "skiff/api/views/clientcmd.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::client {
namespace {

// Returns the cluster, user or context entry called `name`, or an unset view.
template <class Named>
Named find_named(api::ListView<Named> list, std::string_view name) {
  return list.find_if([&](Named entry) { return entry.name() == name; });
}

// Returns the decoded `inline_data`, else the content of `file`, else "". `field` is for errors.
Result<std::string> data_or_file(const std::string& field, const std::string& inline_data,
                                 const std::string& file, const std::filesystem::path& dir) {
  if (!inline_data.empty()) {
    auto data = base64_decode(inline_data);
    if (!data) return Error{Code::bad_request, field + "-data: " + data.error().message};
    return data;
  }
  if (file.empty()) return std::string();
  return files::read(dir / file);
}

Result<void> read_user(api::clientcmdv1::AuthInfo user, const std::filesystem::path& dir,
                       ClusterAccess& out) {
  const std::pair<const char*, bool> unsupported[] = {{"exec", user.has_exec()},
                                                      {"auth-provider", user.has_auth_provider()},
                                                      {"username", user.has_username()}};
  for (const auto& [field, present] : unsupported) {
    if (present) {
      return Error{Code::bad_request,
                   "the kubeconfig's user relies on \"" + std::string(field) +
                       "\", which skiff does not support; use a client certificate or a token"};
    }
  }
  SKIFF_TRY(out.tls.identity.certificate_pem,
            data_or_file("client-certificate", user.client_certificate_data(),
                         user.client_certificate(), dir));
  SKIFF_TRY(out.tls.identity.key_pem,
            data_or_file("client-key", user.client_key_data(), user.client_key(), dir));
  out.token = user.token();
  const std::string& token_file = user.token_file();
  if (out.token.empty() && !token_file.empty()) {
    SKIFF_TRY(out.token, files::read(dir / token_file));
    while (!out.token.empty() && (out.token.back() == '\n' || out.token.back() == '\r')) {
      out.token.pop_back();
    }
  }
  return {};
}

Result<ClusterAccess> read_config(const std::string& path, const std::string& context_name) {
  SKIFF_TRY(const std::string text, files::read(path));
  auto parsed = api::parse_yaml(text);
  if (!parsed) return annotate(parsed.error(), path);
  const api::clientcmdv1::Config config(*parsed);
  const std::filesystem::path dir = std::filesystem::path(path).parent_path();
  ClusterAccess out;
  out.context = context_name.empty() ? config.current_context() : context_name;
  const auto context = find_named(config.contexts(), out.context).context();
  if (!context.is_set()) {
    return Error{Code::not_found, path + ": there is no context \"" + out.context + "\""};
  }
  const std::string& cluster_name = context.cluster();
  const auto cluster = find_named(config.clusters(), cluster_name).cluster();
  if (!cluster.is_set()) {
    return Error{Code::not_found, path + ": there is no cluster \"" + cluster_name + "\""};
  }
  out.server = cluster.server();
  while (!out.server.empty() && out.server.back() == '/') out.server.pop_back();
  if (out.server.empty()) {
    return Error{Code::bad_request, path + ": cluster \"" + cluster_name + "\" names no server"};
  }
  out.tls.insecure_skip_verify = cluster.insecure_skip_tls_verify();
  out.tls.server_name = cluster.tls_server_name();
  SKIFF_TRY(out.tls.ca_pem,
            data_or_file("certificate-authority", cluster.certificate_authority_data(),
                         cluster.certificate_authority(), dir));
  SKIFF_CHECK(read_user(find_named(config.users(), context.user()).user(), dir, out));
  const std::string& ns = context.namespace_();
  if (!ns.empty()) out.ns = ns;
  return out;
}

}  // namespace

Task<Result<ClusterAccess>> load_kubeconfig(Env env, std::string path, std::string context) {
  co_return co_await env.blocking->run([path, context] { return read_config(path, context); });
}

}  // namespace skiff::client
