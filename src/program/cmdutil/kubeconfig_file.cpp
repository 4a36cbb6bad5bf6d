// Edits the user's kubeconfig.
#include "skiff/program/cmdutil/kubeconfig_file.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <utility>

#include "skiff/api/client/kubeconfig.hpp"
#include "skiff/api/editors/clientcmd.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/certificate.hpp"
#include "skiff/program/cmdutil/lock_file.hpp"

namespace skiff::cmdutil {
namespace {

namespace fs = std::filesystem;
namespace clientcmdv1 = api::clientcmdv1;
using api::Value;

// Sets an entry by name in the clusters, users or contexts list.
void set_named_entry(Value& config, const char* list, const std::string& name, const char* key,
                     const Value& body) {
  Value entry = Value::object({{"name", name}, {key, body}});
  for (Value& existing : config.member(list).mutable_items()) {
    if (existing["name"].as_string() != name) continue;
    existing = std::move(entry);
    return;
  }
  config.member(list).push_back(std::move(entry));
}

bool remove_named_entry(Value& config, const char* list, const std::string& name) {
  Value* entries = config.find(list);
  if (entries == nullptr || !entries->is_array()) return false;
  return std::erase_if(entries->mutable_items(),
                       [&](const Value& v) { return v["name"].as_string() == name; }) > 0;
}

// The first entry called `name` in the list of `kind` ("cluster", "user", "context"), or null.
Value named_entry(const Value& config, const std::string& kind, const std::string& name) {
  for (const Value& entry : config[kind + "s"].items()) {
    if (entry["name"].as_string() == name)
      return entry[kind].is_object() ? entry[kind] : Value::object();
  }
  return {};
}

const Value& first_entry(const Value& config, const std::string& kind) {
  return config[kind + "s"][std::size_t{0}][kind];
}

bool owns_cluster(const Value& server_config, const Value& cluster) {
  // The port can change at a restart. The CA alone is not enough: a restored snapshot shares it.
  const auto host = [](const Value& c) {
    const auto& server = clientcmdv1::Cluster(c).server();
    return server.substr(0, server.rfind(':'));
  };
  const Value& ours = first_entry(server_config, "cluster");
  return !ours.is_null() && host(cluster) == host(ours) &&
         clientcmdv1::Cluster(cluster).certificate_authority_data() ==
             clientcmdv1::Cluster(ours).certificate_authority_data();
}

bool owns_user(const Value& server_config, const Value& user) {
  const Value& ours = first_entry(server_config, "user");
  if (user == ours) return true;
  // The certificate may have been renewed since the entry was written.
  const auto pem = base64_decode(clientcmdv1::AuthInfo(user).client_certificate_data());
  const auto ca = base64_decode(
      clientcmdv1::Config(server_config).clusters()[0].cluster().certificate_authority_data());
  if (!pem || !ca || user.size() != ours.size()) return false;
  const auto certificate = pki::Certificate::from_pem(*pem);
  return certificate &&
         pki::verify_chain(*pem, *ca, certificate->not_before(), pki::Purpose::client).has_value();
}

// Which of the entries for the context `name` exist and do not belong to `server_config`.
struct ForeignEntries {
  ForeignEntries(const Value& config, const Value& server_config, const std::string& name)
      : user_name(name) {
    const Value context_entry = named_entry(config, "context", name);
    // A file that began as a copy of `server_config` has that file's user name.
    const auto& copied = clientcmdv1::Config(server_config).contexts()[0].context().user();
    if (clientcmdv1::Context(context_entry).user() == copied) user_name = copied;
    const Value cluster_entry = named_entry(config, "cluster", name);
    const Value user_entry = named_entry(config, "user", user_name);
    cluster = !cluster_entry.is_null() && !owns_cluster(server_config, cluster_entry);
    user = !user_entry.is_null() && !owns_user(server_config, user_entry);
    context = !context_entry.is_null() &&
              (cluster_entry.is_null() || clientcmdv1::Context(context_entry).cluster() != name ||
               clientcmdv1::Context(context_entry).user() != user_name);
  }
  bool any() const { return cluster || user || context; }

  std::string user_name;
  bool cluster = false;
  bool user = false;
  bool context = false;
};

// Whether `config` holds nothing but an earlier kubeconfig of the server at the address of
// `server_config`.
bool is_earlier_copy(const Value& config, const Value& server_config) {
  for (const char* list : {"clusters", "users", "contexts"}) {
    if (config[list].size() != 1) return false;
    if (config[list][std::size_t{0}]["name"] != server_config[list][std::size_t{0}]["name"])
      return false;
  }
  return clientcmdv1::Config(config).clusters()[0].cluster().server() ==
         clientcmdv1::Config(server_config).clusters()[0].cluster().server();
}

Result<void> replace_file(const std::string& path, std::string_view text) {
  struct stat old_stat {};
  // A new file gets its directory's owner, because `sudo skiff up` may write a user's kubeconfig.
  const bool exists = ::stat(path.c_str(), &old_stat) == 0;
  if (!exists && ::stat(fs::path(path).parent_path().c_str(), &old_stat) != 0) old_stat = {};
  files::AtomicFile file(path, ".skiff-new");
  SKIFF_CHECK(file.open());
  if (::fchown(file.fd(), old_stat.st_uid, old_stat.st_gid) != 0)
    errno = 0;  // best effort: needs privilege
  if (exists) ::fchmod(file.fd(), old_stat.st_mode & 07777U);
  SKIFF_CHECK(file.write(text));
  SKIFF_CHECK(file.sync());
  return file.commit();
}

Result<Value> read_config_or_empty(const std::string& path) {
  Result<Value> config = client::read_kubeconfig_file(path);
  if (!config && config.error().code == Code::not_found) return Value::object();
  return config;
}

Result<void> change_locked(const std::string& path,
                           const std::function<bool(Value& config)>& change) {
  SKIFF_TRY(Value config, read_config_or_empty(path));
  if (!change(config)) return {};
  const std::string text = api::to_yaml(config);
  const auto reparsed = api::parse_yaml(text);
  if (!reparsed || !(*reparsed == config)) {
    return Error{Code::internal, "rewriting the file would lose some of its content"};
  }
  return replace_file(path, text);
}

}  // namespace

bool is_current_cluster(const Value& config, const Value& server_config) {
  const Value context =
      named_entry(config, "context", clientcmdv1::Config(config).current_context());
  return owns_cluster(server_config,
                      named_entry(config, "cluster", clientcmdv1::Context(context).cluster()));
}

std::string add_context(Value& config, const Value& server_config, const std::string& name,
                        const Value& others) {
  std::string chosen = name;
  for (int n = 2; ForeignEntries(config, server_config, chosen).any() ||
                  ForeignEntries(others, server_config, chosen).any();
       ++n) {
    chosen = fmt::format("{}_{}", name, n);
  }
  const std::string user = ForeignEntries(config, server_config, chosen).user_name;
  if (config["apiVersion"].is_null()) config.set("apiVersion", "v1");
  if (config["kind"].is_null()) config.set("kind", "Config");
  set_named_entry(config, "clusters", chosen, "cluster", first_entry(server_config, "cluster"));
  set_named_entry(config, "users", user, "user", first_entry(server_config, "user"));
  if (named_entry(config, "context", chosen).is_null()) {
    set_named_entry(config, "contexts", chosen, "context",
                    Value::object({{"cluster", chosen}, {"user", user}}));
  }
  return chosen;
}

bool remove_context(Value& config, const Value& server_config, const std::string& name,
                    const std::string& previous, const Value& others) {
  const ForeignEntries foreign(config, server_config, name);
  if (foreign.cluster) return false;  // the context and its user now serve that cluster
  bool changed = remove_named_entry(config, "clusters", name);
  if (!foreign.user) changed |= remove_named_entry(config, "users", foreign.user_name);
  if (foreign.context || !remove_named_entry(config, "contexts", name)) return changed;
  if (clientcmdv1::Config(config).current_context() == name) {
    const bool exists = !named_entry(config, "context", previous).is_null() ||
                        !named_entry(others, "context", previous).is_null();
    api::edit<clientcmdv1::Config>(config).set_current_context(exists && previous != name ? previous
                                                                                          : "");
  }
  return true;
}

Result<void> export_kubeconfig(const std::string& path, const std::string& text) {
  SKIFF_TRY(const Value server_config, api::parse_yaml(text));
  const auto existing = read_config_or_empty(path);
  if (!existing) return annotate(existing.error(), "failed to update " + path);
  const bool same_cluster = owns_cluster(server_config, first_entry(*existing, "cluster"));
  if (existing->empty() || (!same_cluster && is_earlier_copy(*existing, server_config))) {
    return files::write_private(path, text);
  }
  if (::chmod(path.c_str(), 0600) != 0)
    return errno_error(errno, "failed to set the mode of " + path);
  return change_kubeconfig(path, [&](Value& config) {
    const Value before = config;
    const std::string name =
        add_context(config, server_config, clientcmdv1::Config(server_config).current_context());
    if (clientcmdv1::Config(config).current_context().empty())
      api::edit<clientcmdv1::Config>(config).set_current_context(name);
    return config != before;
  });
}

Result<void> change_kubeconfig(const std::string& path,
                               const std::function<bool(Value& config)>& change) {
  std::error_code ec;
  fs::path real = fs::canonical(path, ec);
  if (ec) real = fs::absolute(path, ec);
  const Result<LockFile> lock = LockFile::acquire(real);
  const Result<void> result = lock ? change_locked(real.string(), change) : lock.error();
  return result ? result : Result<void>(annotate(result.error(), path + " was not modified"));
}

}  // namespace skiff::cmdutil
