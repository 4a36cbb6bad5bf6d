// Fuzzes the endpoints below /skiff/v1: joining, node certificates, encryption keys and history.
#include <filesystem>

#include "backup/routes.hpp"
#include "fuzz.hpp"
#include "history/history_route.hpp"
#include "seeded_signatures.hpp"
#include "shared_cluster.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/joining/token.hpp"
#include "skiff/program/membership/join.hpp"
#include "skiff/program/server/cluster_api.hpp"

using namespace skiff;
using namespace skiff::server;

namespace {

// Accepts every server, so that a join request is parsed to its end. fuzz_raft covers the rest.
struct OpenMembership final : membership::ClusterMembership {
  Result<std::unique_ptr<store::Log>> open_log(std::shared_ptr<const store::Encryptor>) override {
    return store::make_memory_log();
  }
  bool shared() const override { return true; }
  Task<Result<void>> admit(membership::ServerRecord record) override {
    SKIFF_ASSERT(membership::ServerRecord::parse(record.to_json()),
                 "an admitted record can be read again");
    co_return Result<void>();
  }
  Task<Result<void>> remove(std::string) override { co_return Result<void>(); }
  Task<cmdutil::ClusterStatus> report() override { co_return cmdutil::ClusterStatus(); }
};

// The routes for snapshots would write files.
void add_feature_routes(registry::Registry& registry, apiserver::Options& api) {
  api.routes = backup::backup_routes(&registry, nullptr);
  std::erase_if(api.routes, [](const auto& route) { return route.path != "/skiff/v1/state"; });
  api.routes.push_back(history::history_route(registry));
}

struct Server {
  Server() {
    SKIFF_ASSERT(::mkdtemp(directory.data()) != nullptr, "a data directory");
    options = {.data_dir = directory,
               .node_name = "server",
               .ips = {*netlink::IpAddress::parse("192.0.2.10")}};
    Env& env = cluster.env();
    identity = membership::load_or_create_identity(env, options, {}).value();
    encryption =
        membership::Encryption::open(env, {.data_dir = directory, .node_name = "server"}).value();
    asio::co_spawn(env.executor, encryption->initialize(&cluster.registry().store()),
                   [](auto...) {});
    api.emplace(env, options, identity, cluster.registry(), *encryption, membership);
    for (const std::string_view path : server::ClusterApi::kAuthorizedPaths) mount(path);
    for (const std::string_view path : server::ClusterApi::kBootstrapPaths) mount(path);
    const joining::JoinToken token{"", "abcdef", "0123456789abcdef"};
    cluster.send("POST", "/api/v1/namespaces/kube-system/secrets",
                 api::to_json(joining::token_secret(token, env.clock->wall() + 24h, "")));
    cluster.send("POST", "/api/v1/nodes", R"({"metadata":{"name":"a"}})");
  }
  ~Server() { std::filesystem::remove_all(directory); }
  void mount(std::string_view path) { cluster.api().mount(std::string(path), &*api); }

  std::string join_request() {
    return api::to_json(api::Value::object({{"token", "abcdef.0123456789abcdef"},
                                            {"time", format_time(cluster.clock().wall())},
                                            {"settings", options.shared_settings()},
                                            {"name", "b"},
                                            {"id", "2"},
                                            {"address", "https://192.0.2.11:6443"},
                                            {"version", "v1.36.0"}}));
  }

  std::string renewal_request() {
    const test::SeededSignatures signatures;
    const auto ca = pki::CertificateAuthority::load(*pki::load_key_pair(directory + "/pki", "ca"));
    const pki::LeafOptions leaf{.subject = {"system:node:a", {"system:nodes"}}, .client = true};
    const pki::KeyPair pair = ca->issue(cluster.clock(), *cluster.env().random, leaf).value();
    const pki::PrivateKey key = pki::PrivateKey::from_pem(pair.key_pem).value();
    return api::to_json(
        api::Value::object({{"certificate", pair.certificate_pem},
                            {"request", pki::make_signing_request(key, leaf.subject)}}));
  }

  std::string directory = "/tmp/skiff-fuzz-XXXXXX";
  test::Cluster cluster{{}, add_feature_routes};
  daemon::NodeOptions options;
  membership::Identity identity;
  std::unique_ptr<membership::Encryption> encryption;
  OpenMembership membership;
  std::optional<server::ClusterApi> api;
};

Server& the_server() {
  static Server instance;
  return instance;
}

}  // namespace

// METHOD PATH (below /skiff/v1/), then the body.
extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  std::string_view body(reinterpret_cast<const char*>(data), size);
  std::string_view path = next_token(body, '\n');
  const std::string method(next_token(path, ' '));
  const std::string target = "/skiff/v1/" + std::string(path);
  if (!test::is_valid_target(target)) return 0;
  const test::Recorder response = the_server().cluster.send(method, target, std::string(body));
  test::check_response(response);
  // A message may quote the request.
  const auto decoded = http::percent_decode(target);
  const std::string request = (decoded ? *decoded : target) + std::string(body);
  const bool quoted = request.find("PRIVATE") != std::string::npos;
  SKIFF_ASSERT(response.body.find("PRIVATE KEY") == std::string::npos || quoted ||
                   body.find("0123456789abcdef") != std::string_view::npos,
               "keys are sent only in return for the token");
  return 0;
}

std::span<const std::string_view> fuzz_seeds() {
  static const std::string join = "POST join\n" + the_server().join_request();
  static const std::string renewal = "POST node-certificate\n" + the_server().renewal_request();
  static const std::string_view kSeeds[] = {
      join,
      renewal,
      "GET ca",
      "GET status?local=true",
      "DELETE servers/b",
      "GET encryption",
      "POST encryption/reload",
      "POST encryption/rotate",
      "GET next-root-key",
      "GET store",
      "GET state?revision=2",
      "GET history?resource=nodes&version=v1&name=a&after=1&until=900&limit=2",
      "GET "
      "history?group=rbac.authorization.k8s.io&resource=roles&namespace=kube-system&objects=heads",
  };
  return kSeeds;
}
