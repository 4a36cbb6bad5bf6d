#include "served_api.hpp"

#include <memory>

#include "server_warnings.hpp"
#include "skiff/controlplane/registry/admission.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/program/agent/problems.hpp"
#include "skiff/program/daemon/version.hpp"
#include "skiff/program/daemon/zpages.hpp"
#include "skiff/program/joining/shared_token.hpp"
#include "skiff/program/joining/tunnel_client.hpp"
#include "skiff/program/membership/server_name.hpp"
#include "skiff/program/membership/shared_tokens.hpp"
#include "skiff/program/membership/tunnel_server.hpp"
#include "tls_options.hpp"

namespace skiff::server {
namespace {

using membership::TunnelServer;

// Warns before objects are refused. The process's resident size does not show what the store
// reserves.
void append_low_memory(const std::string& server, cmdutil::StatusWarnings& warnings) {
  if (memory_pressure() < Pressure::elevated) return;
  const char* smallest = MemoryMonitor::limit() < MemoryMonitor::own_limit()
                             ? "the smallest voting server"
                             : "the server";
  warnings.push_back(
      {fmt::format("server {} has {} of {} MiB of memory left, and refuses new objects below {}",
                   server, MemoryMonitor::available() >> 20U, MemoryMonitor::limit() >> 20U,
                   memory_left_at(Pressure::high) >> 20U),
       fmt::format("delete objects, such as finished Jobs, or give {} more memory", smallest)});
}

// API warnings for objects that assume that cluster DNS is CoreDNS.
class NetworkWarnings final : public registry::AdmissionPlugin {
 public:
  bool handles(const api::Resource& resource) const override {
    return resource.is("", "configmaps");
  }

  Result<Verdict> validate(const registry::AdmissionRequest& request) override {
    if (request.object) check_config_map(request);
    return Verdict::admitted;
  }

 private:
  static void check_config_map(const registry::AdmissionRequest& request) {
    const api::ObjectView object(*request.object);
    if (object.ns() != "kube-system" ||
        (object.name() != "coredns-custom" && object.name() != "coredns"))
      return;
    const std::string warning = "the ConfigMap " + object.name() +
                                " has no effect, because cluster DNS is not CoreDNS; set "
                                "stubDomains, hosts or rewrites in the ConfigMap kube-dns";
    // Nobody sees the warnings for an auto-deployed manifest.
    if (!request.dry_run()) log::warn("dns", warning);
    request.context->warn(warning);
  }
};

Result<apiserver::TokenOptions> token_options_of(const ServerOptions& options,
                                                 const membership::Identity& identity) {
  SKIFF_TRY(auto key, pki::PrivateKey::from_pem(identity.service_account_key_pem));
  apiserver::TokenOptions out{std::move(key), {}, "", options.api.audiences};
  for (const auto* keys : {&identity.other_service_account_keys, &options.api.verification_keys}) {
    for (const pki::PublicKey& other : *keys) {
      if (other.id() != out.signing_key.public_key().id()) out.older_keys.push_back(other);
    }
  }
  out.issuer = service_account_issuer_of(options);
  return out;
}

Result<apiserver::Options> api_options_of(const ApiInputs& in,
                                          const Feature::ServerContext& context,
                                          TunnelServer& tunnels) {
  const ServerOptions& options = in.options;
  const membership::Identity& identity = context.identity;
  apiserver::Options o;
  o.git_version = daemon::kubernetes_version();
  o.isolated = !in.scope.reaches_cluster;
  o.tunnel_endpoint = std::bind_front(&TunnelServer::local_endpoint, &tunnels);
  o.kubelet_tls = kubelet_client_tls(identity);
  o.own_node = options.node.node_name;
  o.static_tokens = options.access.static_tokens;
  o.client_ca_pem = identity.client_ca_pem;
  o.front_proxy = joining::tls_identity(identity.front_proxy);
  o.front_proxy_ca_pem = identity.front_proxy_ca_pem;
  o.checks.push_back({"membership", [in] { return in.datastore.membership->check(); }});
  o.checks.push_back({"components", [in] { return in.supervision.check(); }});
  if (!options.node.disabled("dns"))
    o.admission_plugins.push_back(std::make_shared<NetworkWarnings>());
  for (const auto& feature : options.node.features) {
    in.exits.defer([feature] { feature->stop_server(); });
    feature->add_admission_plugins(context, o.admission_plugins);
    SKIFF_CHECK(feature->add_routes(context, o));
  }
  return o;
}

Task<cmdutil::StatusWarnings> lasting_warnings(ApiInputs in,
                                               const membership::SharedTokens* tokens) {
  cmdutil::StatusWarnings out = in.supervision.warnings();
  co_await in.append_node_warnings(&out);
  tokens->append_warnings(out);
  co_return out;
}

void mount_endpoints(const ApiInputs& in, const ServedApi& served, TunnelServer& tunnels) {
  const Env env = served.context.env;
  const membership::Identity& identity = served.context.identity;
  Mux& mux = in.datastore.mux;
  for (const std::string_view path : ClusterApi::kBootstrapPaths) {
    mux.mount(std::string(path), &served.cluster);
  }
  for (const std::string_view path : ClusterApi::kAuthorizedPaths) {
    served.server.mount(std::string(path), &served.cluster);
  }
  auto& tokens = in.exits.make<membership::SharedTokens>(
      env, in.options.node.node_name, in.options.membership.join, served.context.registry,
      identity.ca_pem, identity.cluster_id);
  mux.mount(joining::kTokenProofsPath, &tokens);
  supervise(env, "shared-tokens", served.tasks,
            [&tokens](TaskGroup& group) { group.spawn("pre-shared tokens", tokens.initialize()); });
  served.server.mount(joining::kTunnelPath, &tunnels);
  auto& zpages =
      in.exits.make<daemon::ZPages>(env.clock, daemon::ZPages::Component::apiserver,
                                    [&options = in.options] { return flag_values(options); });
  for (const char* path : {"/flagz", "/statusz"}) served.server.mount(path, &zpages);
  mux.mount("/", &served.server);

  if (in.datastore.membership->shared()) {
    supervise(env, "warnings", served.tasks, [env, in, &tokens](TaskGroup& group) {
      group.spawn("server warnings",
                  publish_warnings(env, in.datastore.store.get(), in.options.node.node_name,
                                   std::bind_front(lasting_warnings, in, &tokens)));
    });
  }
  served.cluster.extend_status([in, env, &identity, &tokens, &tunnels,
                                &server = served.server](api::Value* status) -> Task<void> {
    cmdutil::StatusWarnings out = co_await lasting_warnings(in, &tokens);
    agent::append_ca_expiry(identity.published_ca_pem, env.clock->wall(), out);
    append_low_memory(in.options.node.node_name, out);
    if (const auto others = api::decode_record<cmdutil::StatusWarnings>((*status)["warnings"]))
      merge_warnings(out, *others);
    if (!out.empty()) status->set("warnings", api::encode_record(out));
    for (const std::string& failure : server.failing_webhooks()) {
      status->member("webhookTroubles")
          .push_back(fmt::format("server {}: {}", in.options.node.node_name, failure));
    }
    status->erase("tunnels");
    for (const auto& [node, source] : tunnels.sources())
      status->member("tunnels").set(node, source);
  });
}

}  // namespace

std::string service_account_issuer_of(const ServerOptions& options) {
  const std::string& given = options.certificates.provided.service_account_issuer;
  return given.empty() ? "https://kubernetes.default.svc." + options.node.cluster.domain : given;
}

Task<Result<ServedApi>> serve_api(ApiInputs in) {
  const ServerOptions& options = in.options;
  daemon::ExitStack& exits = in.exits;
  Datastore& datastore = in.datastore;
  const Env env = in.supervision.env();
  const Env api_env = component_env(env, "apiserver");

  SKIFF_CO_TRY(auto token_options, token_options_of(options, datastore.identity));
  auto& tokens = exits.make<apiserver::ServiceAccountTokens>(env, std::move(token_options));
  registry::Options settings = registry_options_of(options.node);
  settings.admission = options.access.admission;
  settings.tokens = &tokens;
  if (options.api.is_disabled) settings.is_disabled = options.api.is_disabled;
  settings.event_ttl = options.api.event_ttl.value_or(settings.event_ttl);
  settings.has_etcd_default_limit = options.membership.datastore.endpoints.empty();
  auto& registry = exits.make<registry::Registry>(api_env, *datastore.store, std::move(settings));
  auto& tasks = exits.make<TaskGroup>(api_env.executor);
  exits.defer_join("the registry", tasks);
  SKIFF_CO_CHECK(co_await registry.start(tasks));
  if (in.scope.node) {
    SKIFF_CO_CHECK(co_await membership::reserve_server_name(
        &registry, &tasks, options.node.node_name, &datastore.identity));
  }

  apiserver::Access& access = in.access;
  SKIFF_CO_CHECK(access.open_audit_log(options.access.settings.audit));
  auto& tunnels = exits.make<TunnelServer>(component_env(env, "tunnel"), registry);
  const Feature::ServerContext context{
      env, options.node, datastore.identity, *datastore.encryption, registry, in.scope};
  SKIFF_CO_TRY(apiserver::Options api_options, api_options_of(in, context, tunnels));
  api_options.access = &access;
  auto& server =
      exits.make<apiserver::ApiServer>(api_env, registry, &tokens, std::move(api_options));
  datastore.membership->set_registry(registry);
  auto& cluster =
      exits.make<ClusterApi>(env, options.node, datastore.identity, registry, *datastore.encryption,
                             *datastore.membership, options.release.gates_text());
  auto& certificates = exits.make<ProvidedCertificates>(env, options, datastore, server, access);
  const ServedApi served{context, server, cluster, certificates, tasks};
  mount_endpoints(in, served, tunnels);
  supervise(env, "apiserver", tasks, [&access, &server, &certificates](TaskGroup& group) {
    certificates.start(group);
    access.start(group);
    server.start(group);
  });
  exits.defer_join("API server components", tasks);
  // Requests now use the objects above, so they must end earlier than the datastore requires.
  exits.defer_task("open connections", [&datastore] { return datastore.disconnect(); });
  exits.defer_task("tunnels", [&tunnels] { return tunnels.stop(); });
  co_return served;
}

registry::Options registry_options_of(const daemon::NodeOptions& options) {
  registry::Options o;
  o.service_cidr = options.cluster.service_cidr.to_string();
  o.node_port_min = options.cluster.node_ports.min;
  o.node_port_max = options.cluster.node_ports.max;
  // With high availability, the leader lists the reachable servers.
  if (const auto address = options.advertised_ip()) o.advertise_address = address->to_string();
  o.advertise_port = options.https_port;
  o.local_path_class = !options.disabled("local-storage");
  if (options.disabled("metrics-server"))
    o.is_disabled = [](const api::Resource& r) { return r.group == "metrics.k8s.io"; };
  for (const auto& feature : options.features) feature->extend_registry(o.extensions);
  return o;
}

}  // namespace skiff::server
