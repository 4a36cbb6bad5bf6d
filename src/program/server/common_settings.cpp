#include "common_settings.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <set>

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
                            cmdutil::ClusterStatus* status) {
  for (const cmdutil::ServerStatus& server : status->servers) {
    if (server.name == own_name || !server.healthy) continue;
    const auto theirs = co_await membership::peer_status(env, identity, server.address, 2s);
    if (!theirs || theirs->settings.is_null()) continue;
    const auto names = differing_settings(status->settings, theirs->settings);
    if (names.empty()) continue;
    status->warnings.push_back(
        {fmt::format("servers {} and {} differ in {}", own_name, server.name,
                     fmt::join(names, ", ")),
         "these affect the whole cluster; make them the same on every server"});
  }
}

}  // namespace skiff::server
