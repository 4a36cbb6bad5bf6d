#include "replaced_members.hpp"

#include <fmt/format.h>

#include <algorithm>

#include "skiff/lib/base/log.hpp"
#include "skiff/lib/http/client.hpp"
#include "skiff/program/joining/token.hpp"

namespace skiff::membership {
namespace {

Task<bool> serves_another_cluster(Env env, std::string address, std::string cluster) {
  http::ClientOptions options;
  options.tls.insecure_skip_verify = true;
  http::Client client(env, std::move(options));
  const auto response =
      co_await client.request({.url = fmt::format("{}/skiff/v1/ca?memberOf={}", address, cluster),
                               .timeout = 2s,
                               .max_body = 1U << 20U});
  if (!response) co_return false;
  const auto info = api::parse_record<joining::ServerInfo>(response->body);
  co_return info && !info->cluster.empty() && info->cluster != cluster;
}

}  // namespace

Task<void> find_replaced_members(Env env, raft::RaftLog* log, std::string cluster,
                                 std::vector<std::string>* addresses) {
  constexpr Duration kPeriod = 3s;
  for (;;) {
    const raft::RaftStatus status = log->status();
    // Followers have no contact with each other.
    const bool follows = status.leader != 0 && status.leader != status.id;
    std::vector<std::string> found;
    for (const raft::PeerStatus& member : status.servers) {
      if (follows || member.self || member.last_contact.value_or(kPeriod) < kPeriod) continue;
      const std::string& address = member.server.address;
      if (!co_await serves_another_cluster(env, address, cluster)) continue;
      found.push_back(address);
      if (std::ranges::count(*addresses, address) > 0) continue;
      log::error("membership", "another cluster answers at a member's address",
                 {{"address", address}});
    }
    *addresses = std::move(found);
    if (status.servers.size() == 1) co_await log->status_changed();
    co_await env.clock->sleep_for(kPeriod);
  }
}

}  // namespace skiff::membership
