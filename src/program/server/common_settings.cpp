#include "common_settings.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <set>

#include "skiff/api/codec.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/program/membership/join.hpp"
#include "skiff/program/membership/membership.hpp"

namespace skiff::server {
namespace {

std::set<std::string> differing_settings(const api::Value& mine, const api::Value& theirs) {
  std::set<std::string> names;
  for (const api::Value* settings : {&mine, &theirs}) {
    for (const api::Member& setting : settings->members()) {
      const std::string name{std::string_view(setting.name)};
      if (mine[name] != theirs[name]) names.insert(name);
    }
  }
  return names;
}

}  // namespace

api::Value common_settings(const daemon::NodeOptions& options, const std::string& feature_gates,
                           const membership::Identity& identity) {
  api::Value out = options.shared_settings();
  // The leader creates or removes their objects.
  for (const char* component : {"servicelb", "local-storage"}) {
    out.set(fmt::format("disable {}", component), options.disabled(component));
  }
  out.set("feature-gates", feature_gates);
  out.set("pki/ca.crt", identity.cluster_id);
  if (const auto key = pki::PrivateKey::from_pem(identity.service_account_key_pem)) {
    out.set("pki/service-account.key", key->public_key().id());
  }
  return out;
}

Task<void> compare_settings(Env env, std::string own_name, const membership::Identity* identity,
                            api::Value* status) {
  const api::Value servers = (*status)["servers"];
  for (const api::Value& server : servers.items()) {
    const std::string& name = server["name"].as_string();
    if (name == own_name || !server["healthy"].as_bool()) continue;
    http::ClientOptions client_options;
    client_options.tls = membership::peer_tls(*identity);
    http::Client client(env, std::move(client_options));
    http::ClientRequest request;
    request.url = server["address"].as_string() + "/skiff/v1/status?local=true";
    request.timeout = 2s;
    const auto response = co_await client.request(std::move(request));
    const auto theirs = response ? api::parse_json(response->body) : response.error();
    if (!theirs || !theirs->has("settings")) continue;
    const auto names = differing_settings((*status)["settings"], (*theirs)["settings"]);
    if (names.empty()) continue;
    const std::string what =
        fmt::format("servers {} and {} differ in {}", own_name, name, fmt::join(names, ", "));
    status->member("warnings")
        .push_back(api::Value::object(
            {{"what", what},
             {"advice", "these affect the whole cluster; make them the same on every server"}}));
  }
}

}  // namespace skiff::server
