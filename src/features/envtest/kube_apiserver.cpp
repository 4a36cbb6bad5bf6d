#include "kube_apiserver.hpp"

#include <unistd.h>

#include <algorithm>

#include "assets.hpp"
#include "etcd.hpp"
#include "ineffective_flags.hpp"
#include "runtime_config.hpp"
#include "skiff/api/emulation.hpp"
#include "skiff/controlplane/registry/admission.hpp"
#include "skiff/controlplane/registry/quota_status.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/agent/addresses.hpp"
#include "skiff/program/cmdutil/stand_in.hpp"
#include "skiff/program/daemon/version.hpp"
#include "skiff/program/server/server.hpp"

namespace skiff::envtest {
namespace {

// The flags that are not stored in ServerOptions as they are.
struct ApiFlags {
  membership::DatastoreChoice etcd_servers;
  membership::Options::EtcdFiles etcd_files;
  std::optional<netlink::IpAddress> advertise_address;
  std::string cert_dir = "/var/run/kubernetes";
  std::string certificate;
  std::string key;
  std::vector<std::string> issuers;
  std::vector<std::string> verification_key_files;
  std::vector<api::GateSettings> gates;
  std::vector<std::string> runtime_config;
  std::vector<std::string> only_plugins;
  bool anonymous = true;
  bool enforces_quotas = true;
  std::optional<int> max_reads;
  std::optional<int> max_writes;
  std::optional<int> watch_seconds;
  bool version = false;
};

// Upstream's round trips to etcd leave a controller time to find a terminating pod in its cache.
// Tests rely on that, since without a scheduler and a kubelet most pods are removed at once.
class DeletionPause final : public registry::AdmissionPlugin {
 public:
  explicit DeletionPause(Clock& clock) : clock_(clock) {}

  bool needs_preparation(const registry::Registry::Write& /*write*/,
                         const registry::WriteContext& context) override {
    return context.finishes_deletion;
  }
  Task<Result<void>> prepare(const registry::Registry::Write* /*write*/,
                             registry::WriteContext* /*context*/) override {
    co_await clock_.sleep_for(std::chrono::milliseconds(20));
    co_return Result<void>();
  }

 private:
  Clock& clock_;
};

class ApiServerOnly final : public Feature {
 public:
  explicit ApiServerOnly(ApiFlags flags) : flags_(std::move(flags)) {}

  void narrow_scope(ServerScope& scope) const override {
    scope.node = scope.addons = scope.controllers = false;
  }

  void add_admission_plugins(const ServerContext& server, AdmissionPlugins& plugins) override {
    plugins.push_back(std::make_shared<DeletionPause>(*server.env.clock));
    if (flags_.enforces_quotas)
      plugins.push_back(registry::make_quota_status_plugin(server.registry));
  }

  Result<void> add_routes(const ServerContext& /*server*/, apiserver::Options& api) override {
    // With API Priority and Fairness, upstream adds the two limits.
    const int seats = flags_.max_reads.value_or(400) + flags_.max_writes.value_or(200);
    if (seats == 0) warn_of_no_effect("removing the limit of concurrent requests");
    if (seats > 0 && (flags_.max_reads || flags_.max_writes)) api.max_in_flight = seats;
    if (flags_.watch_seconds > 0) api.watch_timeout = std::chrono::seconds(*flags_.watch_seconds);
    return {};
  }

 private:
  ApiFlags flags_;
};

Result<Duration> parse_event_ttl(std::string_view text) {
  if (text == "0" || text == "0s") return Duration(std::chrono::days(365));
  return cmdutil::AtLeast<Duration>{1s}(text);
}

void add_token_flags(cmdutil::Flags& f, ApiFlags& a, server::ServerOptions& o) {
  f.add("service-account-issuer", &a.issuers, "URL", "issuer (iss claim) of ServiceAccount tokens")
      .keep_commas();
  f.add("service-account-signing-key-file", &o.certificates.provided.service_account_key, "FILE",
        "private key that signs ServiceAccount tokens");
  f.add("service-account-key-file", &a.verification_key_files, "FILE",
        "keys that verify ServiceAccount tokens; may be repeated")
      .keep_commas();
  f.add("api-audiences", &o.api.audiences, "NAME,...",
        "audiences of the tokens that this server accepts (default: the issuer)");
}

void add_api_flags(cmdutil::Flags& f, ApiFlags& a, server::ServerOptions& o) {
  f.add("etcd-servers", &a.etcd_servers, "DATASTORE", "comma-separated etcd endpoints");
  f.add("etcd-cafile", &a.etcd_files.ca, "FILE", "CA bundle that verifies etcd");
  f.add("etcd-certfile", &a.etcd_files.certificate, "FILE", "etcd client certificate");
  f.add("etcd-keyfile", &a.etcd_files.key, "FILE", "etcd client private key");
  f.add("secure-port", &o.node.https_port, "PORT", "API server port", cmdutil::kPortNumber);
  f.add("bind-address", &o.node.bind_address, "ADDR", "IP address that the API server listens on");
  f.add("advertise-address", &a.advertise_address, "ADDR",
        "IP address in the endpoints of the Service kubernetes");
  f.add("cert-dir", &a.cert_dir, "DIR", "directory that contains apiserver.crt and apiserver.key");
  f.add("tls-cert-file", &a.certificate, "FILE",
        "serving certificate (default: apiserver.crt in --cert-dir)");
  f.add("tls-private-key-file", &a.key, "FILE",
        "serving private key (default: apiserver.key in --cert-dir)");
  f.add("client-ca-file", &o.certificates.provided.client_ca, "FILE",
        "CA bundle that verifies client certificates");
  f.add("service-cluster-ip-range", &o.node.cluster.service_cidr, "CIDR", "Service IP range");
  f.add("service-node-port-range", &o.node.cluster.node_ports, "MIN-MAX",
        "port range for NodePort Services");
  add_token_flags(f, a, o);
  constexpr cmdutil::Between<int> kCount{0, 1'000'000'000};
  f.add("max-requests-inflight", &a.max_reads, "N",
        "with --max-mutating-requests-inflight, the limit of concurrent requests", kCount);
  f.add("max-mutating-requests-inflight", &a.max_writes, "N", "see --max-requests-inflight",
        kCount);
  f.add("min-request-timeout", &a.watch_seconds, "SECONDS",
        "minimum time after which a watch without a timeout ends (default 1800)", kCount);
  f.add("event-ttl", &o.api.event_ttl, "DURATION",
        "how long Events are kept; 0: a year (default 1h)", parse_event_ttl);
  f.add("feature-gates", &a.gates, "NAME=BOOL,...",
        "Kubernetes features to enable or disable; a warning names those that cannot be switched",
        api::parse_gate_settings);
  f.add("emulated-version", &o.release.release, "VERSION", emulated_version_help(),
        api::parse_release);
  f.add("runtime-config", &a.runtime_config, "API=BOOL,...",
        "built-in APIs to enable or disable; alpha and beta ones cannot be enabled");
  f.add("anonymous-auth", &a.anonymous, "",
        "authorize requests without credentials as system:anonymous (default true)");
  f.add("admission-control", &a.only_plugins, "NAME,...", "the only admission plugins to enable");
  f.add("version", &a.version, "", "print the version and exit");
  o.access.add_flags(f);
}

// Upstream's programs read "_" in a flag's name as "-", and an empty address as the default.
void normalize_flags(std::vector<std::string>& words) {
  for (std::string& word : words) {
    if (word.starts_with("--")) std::replace(word.begin(), std::ranges::find(word, '='), '_', '-');
  }
  for (const char* name : {"advertise-address", "bind-address", "service-cluster-ip-range"})
    std::erase(words, fmt::format("--{}=", name));
}

// Test suites pass gates that were meant for kube-apiserver, so those that skiff cannot switch are
// left out with a warning.
Result<void> choose_release(const ApiFlags& a, membership::ReleaseOptions& o) {
  SKIFF_TRY(const std::string recorded, release_of_directory(program_invocation_name));
  if (!o.release && !recorded.empty()) {
    SKIFF_TRY(o.release, api::parse_release(recorded));
  }
  for (const api::GateSettings& settings : a.gates) {
    for (const auto& [name, enabled] : settings) o.gates[name] = enabled;
  }
  std::erase_if(o.gates, [&](const auto& gate) {
    const auto valid =
        api::check_gate(o.release.value_or(api::kDefaultRelease), gate.first, gate.second);
    if (!valid) print_err("warning: {}\n", valid.error().message);
    return !valid;
  });
  return {};
}

Result<void> choose_credentials(const ApiFlags& a, server::ServerOptions& o) {
  membership::ProvidedIdentity& provided = o.certificates.provided;
  provided.certificate = a.certificate.empty() ? a.cert_dir + "/apiserver.crt" : a.certificate;
  provided.key = a.key.empty() ? a.cert_dir + "/apiserver.key" : a.key;
  if (a.certificate.empty() && ::access(provided.certificate.c_str(), R_OK) != 0)
    provided.certificate.clear();  // the server then issues one
  if (!a.issuers.empty()) provided.service_account_issuer = a.issuers.front();
  if (a.issuers.size() > 1) warn_of_no_effect("each --service-account-issuer after the first");
  for (const std::string& file : a.verification_key_files) {
    const std::string flag = "--service-account-key-file " + file;
    SKIFF_TRY(const std::string pem, annotate(files::read(file), flag));
    SKIFF_TRY(const auto keys, annotate(pki::PublicKey::all_from_pem(pem), flag));
    std::ranges::copy(keys, std::back_inserter(o.api.verification_keys));
  }
  return {};
}

// A skiff server has safer defaults than kube-apiserver, which a test would notice.
void use_upstream_defaults(const cmdutil::Flags& flags, server::AccessOptions& o) {
  constexpr std::string_view kNodeRestriction = "NodeRestriction";
  if (std::ranges::count(o.enabled_admission, kNodeRestriction) == 0)
    o.disabled_admission.emplace_back(kNodeRestriction);
  std::erase(o.disabled_admission, "ImagePolicyWebhook");  // skiff lacks it
  if (!flags.given("authorization-mode")) o.settings.authorization.modes = {"AlwaysAllow"};
  if (o.settings.audit.log_path.empty()) o.settings.audit.log_path = "none";
}

Result<void> enable_only(const std::vector<std::string>& plugins, server::AccessOptions& o) {
  if (plugins.empty()) return {};
  if (!o.enabled_admission.empty() || !o.disabled_admission.empty()) {
    return bad_request(
        "--admission-control excludes --enable-admission-plugins and --disable-admission-plugins");
  }
  o.enabled_admission = plugins;
  o.disabled_admission = registry::admission_plugin_names();
  std::erase_if(o.disabled_admission,
                [&](const std::string& name) { return std::ranges::count(plugins, name) > 0; });
  return {};
}

// No controller writes a quota's status, so tests do. That status decides, as upstream, in place of
// the spec and the objects.
void enforce_quotas_by_status(ApiFlags& a, server::AccessOptions& o) {
  constexpr const char* kPlugin = "ResourceQuota";
  a.enforces_quotas = !contains(o.disabled_admission, kPlugin);
  if (!a.enforces_quotas) return;
  std::erase(o.enabled_admission, kPlugin);
  o.disabled_admission.emplace_back(kPlugin);
}

// As upstream, the endpoint of the Service kubernetes is by default the host's address, even if the
// server listens only on loopback. With a loopback address as endpoint, the Service has none.
Result<void> choose_endpoint(const ApiFlags& a, daemon::NodeOptions& node) {
  const bool v6 = node.cluster.service_cidr.list.front().address.v6;
  std::optional<netlink::IpAddress> address = a.advertise_address;
  if (!address || address->unspecified()) {
    if (node.binds_one_address() && !node.bind_address.loopback()) return {};
    const auto of_host = netlink::IpAddress::parse(agent::host_address("skiff0", v6));
    if (!of_host) return {};
    address = *of_host;
  }
  if (address->v6 != v6) {
    return bad_request(fmt::format(
        "--advertise-address {}: expected the IP family of --service-cluster-ip-range {}",
        address->to_string(), node.cluster.service_cidr.to_string()));
  }
  if (!address->loopback()) node.advertise_address = address;
  return {};
}

Result<void> choose_store(const ApiFlags& a, server::ServerOptions& o) {
  if (a.etcd_servers.endpoints.empty()) return bad_request("--etcd-servers must be specified");
  const std::string first = a.etcd_servers.endpoints.front();
  std::string directory;
  const Result<int> queried = cmdutil::run_task([&](Env env) -> Task<Result<void>> {
    directory = co_await fake_etcd_directory(env, first);
    co_return Result<void>();
  });
  if (!queried) return Error{Code::unavailable, "failed to query " + first};
  if (directory.empty()) {
    o.membership.datastore = a.etcd_servers;
    o.membership.etcd_files = a.etcd_files;
    o.node.data_dir = a.cert_dir + "/skiff";
  } else {
    if (!(a.etcd_files.ca + a.etcd_files.certificate + a.etcd_files.key).empty())
      warn_of_no_effect("TLS for skiff envtest's etcd");
    o.node.data_dir = directory + "/kube-apiserver";
    o.membership.sqlite.durability = store::Durability::relaxed;  // a crash ends the test anyway
  }
  o.node.node_name = "envtest";
  SKIFF_CHECK(o.membership.complete(o.node));
  return o.access.complete(o.node.data_dir);
}

}  // namespace

Result<int> kube_apiserver_main(cmdutil::CommandLine& line) {
  ApiFlags a;
  server::ServerOptions o;
  o.node.cluster.service_cidr = *netlink::Ranges::parse("10.0.0.0/24");
  add_api_flags(line, a, o);
  const IneffectiveFlags ineffective(line, ineffective_apiserver_flags());
  normalize_flags(line.args());
  line.allow_empty_values();
  SKIFF_CHECK(line.parse("skiff envtest's kube-apiserver\n"));
  SKIFF_CHECK(choose_release(a, o.release));
  SKIFF_CHECK(membership::assume_release(o.release));
  if (a.version) {
    print_out("Kubernetes {}\n", daemon::kubernetes_version());
    return 0;
  }
  ineffective.warn();
  SKIFF_CHECK(enable_only(a.only_plugins, o.access));
  use_upstream_defaults(line, o.access);
  enforce_quotas_by_status(a, o.access);
  o.access.settings.authentication.anonymous = a.anonymous;
  SKIFF_TRY(o.api.is_disabled, disabled_by_runtime_config(a.runtime_config));
  SKIFF_CHECK(choose_credentials(a, o));
  SKIFF_CHECK(choose_store(a, o));
  SKIFF_CHECK(choose_endpoint(a, o.node));
  o.node.features.push_back(std::make_shared<ApiServerOnly>(a));
  o.node.disable = {"scheduler", "kubelet", "network",        "proxy",
                    "dns",       "helm",    "metrics-server", "local-storage"};
  o.node.ips = {*netlink::IpAddress::parse(o.node.local_address())};
  cmdutil::record_service(kApiServerProgram,
                          fmt::format("Kubernetes {}", daemon::kubernetes_version()));
  return server::run_server(std::move(o));
}

}  // namespace skiff::envtest
