#include "failover_client.hpp"

#include "skiff/lib/base/log.hpp"
#include "skiff/program/joining/readiness.hpp"
#include "skiff/program/membership/apiserver_endpoints.hpp"
#include "skiff/program/membership/membership.hpp"

namespace skiff::server {
namespace {

constexpr Duration kReadinessPeriod = 2s;

// Other servers take this server's peer certificate for its node's.
client::ClusterAccess peer_access(std::string server, const membership::Identity& identity) {
  client::ClusterAccess access;
  access.server = std::move(server);
  access.tls = membership::peer_tls(identity);
  return access;
}

}  // namespace

// A watch of the local copy, which would wait forever once that stops advancing. It expires
// instead of being resumed, because that copy may also have been wrong.
class FailoverClient::Watch final : public client::WatchStream {
 public:
  Watch(FailoverClient& owner, std::uint64_t switches, std::unique_ptr<client::WatchStream> stream)
      : owner_(owner), switches_(switches), stream_(std::move(stream)) {}

  Task<Result<std::vector<client::WatchEvent>>> next() override {
    auto events = co_await race_for(stream_->next(), wait_for_switch());
    if (!events) co_return Error{Code::expired, "the node has switched to another server"};
    co_return std::move(*events);
  }

 private:
  Task<void> wait_for_switch() {
    while (owner_.switches_ == switches_) co_await owner_.switched_.wait();
  }

  FailoverClient& owner_;
  std::uint64_t switches_;
  std::unique_ptr<client::WatchStream> stream_;
};

FailoverClient::FailoverClient(Env env, std::string own_url, const membership::Identity& identity)
    : env_(env),
      own_url_(std::move(own_url)),
      remote_(env, peer_access(own_url_, identity)),
      probes_(env, {.tls = membership::peer_tls(identity)}),
      switched_(env.executor) {}

void FailoverClient::attach(std::unique_ptr<client::Client> local, registry::Registry& registry,
                            http::Handler& api) {
  local_ = std::move(local);
  registry_ = &registry;
  own_api_ = std::make_unique<LoopbackClient>(api, "system:apiserver",
                                              std::vector<std::string>{"system:masters"});
}

client::Client& FailoverClient::current() {
  if (!is_local()) return remote_;
  return local_ ? *local_ : unavailable_;
}

Result<void> FailoverClient::set_identity(const membership::Identity& identity) {
  SKIFF_CHECK(probes_.set_tls(membership::peer_tls(identity)));
  return remote_.set_access(peer_access(remote_.access().server, identity));
}

Task<Result<std::unique_ptr<client::WatchStream>>> FailoverClient::watch(
    client::Ref ref, client::ListOptions options) {
  const bool local = is_local();
  const std::uint64_t switches = switches_;
  auto stream = co_await current().watch(std::move(ref), std::move(options));
  if (!stream || !local) co_return stream;
  co_return std::unique_ptr<client::WatchStream>(
      std::make_unique<Watch>(*this, switches, std::move(*stream)));
}

Task<void> FailoverClient::run() {
  for (;;) {
    co_await env_.clock->sleep_for(kReadinessPeriod);
    co_await choose_server();
  }
}

Task<bool> FailoverClient::is_own_server_ready() {
  if (!own_api_) co_return false;
  const Result<std::string> response =
      co_await own_api_->first_lines("/readyz", {{"exclude", "components"}});
  co_return response.has_value();
}

Task<std::optional<std::string>> FailoverClient::first_ready(std::vector<std::string> servers) {
  joining::ReadinessQuery query;
  query.through_proxy = query.first_ready = true;
  const std::vector<joining::Readiness> results =
      co_await joining::probe_servers(&probes_, servers, query);
  const auto ready = std::ranges::find_if(results, &joining::Readiness::ready);
  if (ready == results.end()) co_return std::nullopt;
  co_return servers[static_cast<std::size_t>(ready - results.begin())];
}

// If no server is ready, the choice stays: the local copy may be older than what the node has seen.
Task<void> FailoverClient::choose_server() {
  std::vector<std::string> others =
      registry_ != nullptr ? membership::published_servers(*registry_) : last_known_;
  std::erase(others, own_url_);
  if (others.empty() && is_local()) co_return;
  bool own_ready = co_await is_own_server_ready();
  if (own_ready) co_return switch_to(own_url_);
  if (!is_local()) {
    const std::optional<std::string> same = co_await first_ready({remote_.access().server});
    if (same) co_return;
  }
  const std::optional<std::string> other = co_await first_ready(std::move(others));
  if (!other) co_return;
  own_ready = co_await is_own_server_ready();  // an election may have just ended
  switch_to(own_ready ? own_url_ : *other);
}

void FailoverClient::switch_to(const std::string& url) {
  if (url == remote_.access().server) return;
  client::ClusterAccess access = remote_.access();
  access.server = url;
  if (const Result<void> switched = remote_.set_access(std::move(access)); !switched) {
    log::error("server", "failed to switch the node's server", {{"error", switched.error()}});
    return;
  }
  ++switches_;
  switched_.notify_all();
  if (is_local()) {
    log::info("server", "this server is ready; its node uses it again");
  } else {
    log::warn("server", "this server is not ready; its node uses another", {{"server", url}});
  }
}

}  // namespace skiff::server
