#include "skiff/api/client/kubeconfig.hpp"

#include <filesystem>

#include "skiff/api/client/kubeconfig_users.hpp"
#include "skiff/api/config_file.hpp"
#include "skiff/api/record.hpp"
#include "skiff/api/views/clientcmd.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/proxy.hpp"

namespace skiff::client {
namespace {

// client-go refuses a wrong type. It ignores unknown and repeated keys, and further documents.
constexpr std::string_view kKubeconfigShape = R"(
$lenient: true
apiVersion: string
kind: string
current-context: string
extensions: &extensions [{name: string, extension: any}]
preferences: {colors: bool, extensions: *extensions}
clusters:
- name: string
  cluster: {server: string, tls-server-name: string, insecure-skip-tls-verify: bool,
            certificate-authority: string, certificate-authority-data: string, proxy-url: string,
            disable-compression: bool, extensions: *extensions}
contexts:
- name: string
  context: {cluster: string, user: string, namespace: string, extensions: *extensions}
users:
- name: string
  user: {client-certificate: string, client-certificate-data: string, client-key: string,
         client-key-data: string, token: string, tokenFile: string, username: string,
         password: string, as: string, as-uid: string, as-groups: [string],
         as-user-extra: {$each: [string]}, auth-provider: any, exec: any, extensions: *extensions}
)";

api::ConfigFormat kubeconfig_format() { return api::ConfigFormat::parse(kKubeconfigShape); }

// Logs no warnings, because kubectl prints none.
Result<Value> decode_kubeconfig_file(const std::string& path) {
  SKIFF_TRY(const std::string bytes, files::read(path));
  SKIFF_TRY(auto decoded, annotate(api::decode_config(bytes, kubeconfig_format()), path));
  return std::move(decoded.document);
}

// Returns the cluster, user or context entry called `name`, or an unset view.
template <class Named>
Named find_named(api::ListView<Named> list, std::string_view name) {
  return list.find_if([&](Named entry) { return entry.name() == name; });
}

// Returns the decoded `inline_data`, else the content of `file`, else "". `field` is for errors.
Result<std::string> data_or_file(const std::string& field, std::string_view inline_data,
                                 std::string_view file, const std::filesystem::path& dir) {
  if (!inline_data.empty()) {
    auto data = base64_decode(inline_data);
    if (!data) return Error{Code::bad_request, field + "-data: " + data.error().message};
    return data;
  }
  if (file.empty()) return std::string();
  return files::read(dir / file);
}

struct BasicAuth {
  std::string username, password;

  void json_fields(api::JsonFields& f) {
    f("username", username);
    f("password", password);
  }
};

Error unsupported_credential(const std::string& field) {
  return bad_request("the kubeconfig's user relies on \"" + field +
                     "\", which skiff does not support; use a client certificate or a token");
}

// Leaves `username` and `password` to the caller.
Result<void> read_user(api::clientcmdv1::AuthInfo user, const std::filesystem::path& dir,
                       ClusterAccess& out) {
  for (const char* field : {"exec", "auth-provider", "as"}) {
    if (!user.json()[field].is_null()) return unsupported_credential(field);
  }
  SKIFF_TRY(out.tls.identity.certificate_pem,
            data_or_file("client-certificate", user.client_certificate_data(),
                         user.client_certificate(), dir));
  SKIFF_TRY(out.tls.identity.key_pem,
            data_or_file("client-key", user.client_key_data(), user.client_key(), dir));
  out.token = user.token();
  const auto& token_file = user.token_file();
  if (out.token.empty() && !token_file.empty()) {
    SKIFF_TRY(out.token, files::read(dir / token_file.view()));
    while (!out.token.empty() && (out.token.back() == '\n' || out.token.back() == '\r')) {
      out.token.pop_back();
    }
  }
  return {};
}

}  // namespace

KubeconfigFiles KubeconfigFiles::listed(std::string_view variable, const std::string& home) {
  KubeconfigFiles files{split_nonempty<std::string>(variable, ":")};
  if (files.paths.empty()) files.paths.push_back(home + "/.kube/config");
  return files;
}

const std::string& KubeconfigFiles::file_to_change() const {
  for (const std::string& path : paths) {
    if (std::error_code ec; std::filesystem::exists(path, ec)) return path;
  }
  return paths.back();
}

Result<Value> read_kubeconfig_file(const std::string& path) {
  SKIFF_TRY(const std::string text, files::read(path));
  SKIFF_TRY(auto documents, annotate(api::parse_yaml_stream(text), path));
  if (documents.empty()) return Value::object();
  if (documents.size() > 1 || !documents.front().is_object()) {
    return bad_request(path + ": not a valid kubeconfig");
  }
  // client-go does not add a line break to the last line, which could be part of a token.
  if (!text.ends_with('\n')) {
    if (auto first = api::parse_yaml(text); first && first->is_object()) return first;
  }
  return std::move(documents.front());
}

Result<Kubeconfig> Kubeconfig::load(const KubeconfigFiles& files) {
  Kubeconfig out;
  out.paths_ = join(files.paths, ":");
  for (const std::string& path : files.paths) {
    const Result<Value> config = decode_kubeconfig_file(path);
    if (config) {
      out.merge(path, *config);
    } else if (files.must_exist || config.error().code != Code::not_found) {
      return config.error();
    }
  }
  return out;
}

void Kubeconfig::merge(const std::string& path, const Value& config) {
  for (const auto& [key, value] : config.members()) {
    Value& merged = merged_.member(key);
    if (key != "clusters" && key != "users" && key != "contexts") {
      if (merged.is_null() || merged == Value("")) merged = value;
      continue;
    }
    for (const Value& entry : value.items()) {
      // The entries of all three lists have their name in the same field.
      const auto& name = api::clientcmdv1::NamedContext(entry).name();
      if (files_.try_emplace({std::string(key), name}, path).second) merged.push_back(entry);
    }
  }
}

std::string Kubeconfig::file_of(const std::string& list, const std::string& name) const {
  const auto found = files_.find({list, name});
  return found == files_.end() ? "" : found->second;
}

Result<ClusterAccess> Kubeconfig::access(const std::string& context_name) const {
  const api::clientcmdv1::Config config(merged_);
  const auto directory_of = [&](const char* list, const std::string& name) {
    return std::filesystem::path(file_of(list, name)).parent_path();
  };
  ClusterAccess out;
  out.context = context_name.empty() ? config.current_context() : context_name;
  if (out.context.empty()) return Error{Code::not_found, paths_ + ": there is no current context"};
  const auto context = find_named(config.contexts(), out.context).context();
  if (!context.is_set()) {
    return Error{Code::not_found, paths_ + ": there is no context \"" + out.context + "\""};
  }
  const auto& cluster_name = context.cluster();
  const auto cluster = find_named(config.clusters(), cluster_name).cluster();
  if (!cluster.is_set()) {
    return Error{Code::not_found, paths_ + ": there is no cluster \"" + cluster_name + "\""};
  }
  out.server = cluster.server();
  while (!out.server.empty() && out.server.back() == '/') out.server.pop_back();
  if (out.server.empty()) {
    return Error{Code::bad_request, paths_ + ": cluster \"" + cluster_name + "\" names no server"};
  }
  out.proxy_url = cluster.json()["proxy-url"].as_string();
  if (!out.proxy_url.empty()) {
    SKIFF_CHECK(annotate(http::ProxyServer::parse(out.proxy_url), paths_ + ": proxy-url"));
  }
  out.tls.insecure_skip_verify = cluster.insecure_skip_tls_verify();
  out.tls.server_name = cluster.tls_server_name();
  SKIFF_TRY(out.tls.ca_pem,
            data_or_file("certificate-authority", cluster.certificate_authority_data(),
                         cluster.certificate_authority(), directory_of("clusters", cluster_name)));
  // An empty ca_pem would mean the host's CAs.
  if (out.tls.ca_pem.empty() && !cluster.certificate_authority().empty() &&
      out.server.starts_with("https://") && !out.tls.insecure_skip_verify) {
    return bad_request(fmt::format("failed to load the certificate-authority {}: the file is empty",
                                   cluster.certificate_authority()));
  }
  const auto user = find_named(config.users(), context.user()).user();
  if (user.has_username()) return unsupported_credential("username");
  SKIFF_CHECK(read_user(user, directory_of("users", context.user()), out));
  const auto& ns = context.namespace_();
  if (!ns.empty()) out.ns = ns;
  return out;
}

Result<KubeconfigUsers> KubeconfigUsers::load(const std::string& path) {
  KubeconfigUsers out;
  out.path_ = path;
  SKIFF_TRY(out.config_, api::read_config_file(path, kubeconfig_format()));
  for (const auto entry : api::clientcmdv1::Config(out.config_).users()) {
    SKIFF_CHECK(annotate(out.credentials(entry.name()), path + ": user \"" + entry.name() + '"'));
  }
  return out;
}

bool KubeconfigUsers::contains(std::string_view name) const {
  return find_named(api::clientcmdv1::Config(config_).users(), name).is_set();
}

std::string KubeconfigUsers::current() const {
  const api::clientcmdv1::Config config(config_);
  return find_named(config.contexts(), config.current_context()).context().user();
}

Result<Credentials> KubeconfigUsers::credentials(const std::string& name) const {
  const auto user = find_named(api::clientcmdv1::Config(config_).users(), name).user();
  ClusterAccess access;
  SKIFF_CHECK(read_user(user, std::filesystem::path(path_).parent_path(), access));
  Credentials out{std::move(access.tls.identity), ""};
  if (!out.identity.empty()) SKIFF_CHECK(http::check_identity(out.identity));
  if (!user.username().empty()) {
    if (!access.token.empty()) return bad_request("a token and a username are mutually exclusive");
    SKIFF_TRY(const auto basic, api::decode_record<BasicAuth>(user.json()));
    out.authorization = "Basic " + base64_encode(basic.username + ":" + basic.password);
  } else if (!access.token.empty()) {
    out.authorization = "Bearer " + access.token;
  }
  return out;
}

Task<Result<ClusterAccess>> load_kubeconfig(Env env, std::string path, std::string context) {
  co_return co_await env.blocking->run([path, context]() -> Result<ClusterAccess> {
    SKIFF_CHECK(api::read_config_file(path, kubeconfig_format()));  // logs the ignored keys
    SKIFF_TRY(const Kubeconfig config, Kubeconfig::load(KubeconfigFiles::named(path)));
    return config.access(context);
  });
}

}  // namespace skiff::client
