// Forwards queries to upstream nameservers over UDP, retrying over TCP if the response is
// truncated.
#pragma once

#include <boost/asio/ip/address.hpp>
#include <map>
#include <string>
#include <vector>

#include "cache.hpp"
#include "config.hpp"
#include "silent_servers.hpp"
#include "skiff/api/view.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/linux/netlink.hpp"
#include "skiff/lib/linux/resolv_conf.hpp"

namespace skiff::dns {

asio::ip::address address_of(const Nameserver& server);

// Nameservers that override resolv.conf, additional hosts, and rewritten names.
struct Settings {
  std::vector<Nameserver> servers;                        // empty: those of resolv.conf
  std::map<Name, std::vector<Nameserver>> stubs;          // by domain, in lower case
  std::map<Name, std::vector<netlink::IpAddress>> hosts;  // by name, in lower case
  std::map<Name, Name> rewrites;                          // in lower case
  bool operator==(const Settings&) const = default;

  // Parses the ConfigMap's `data`. Invalid entries are skipped and reported in `problem`.
  static Settings parse(api::MapView<std::string> data, std::string* problem);
  // Returns the nameservers of the longest matching stub domain.
  const std::vector<Nameserver>* stub_for(const Name& name) const;
  // In these two, `name` is in lower case. An exact entry wins, and then the longest wildcard.
  // Returns null if `hosts` has no entry for it.
  const std::vector<netlink::IpAddress>* host(const Name& name) const;
  // Returns the name to look up instead, if any. The result is not rewritten again.
  std::optional<Name> rewrite(const Name& name) const;
};

std::vector<Nameserver> nameservers_of(const sys::ResolvConf& conf);

// The nameservers that a resolv.conf lists, or that of the host for "". Leaves out `own_addresses`,
// to prevent loops. Returns nullopt if it lists none at all. Blocks.
std::optional<std::vector<Nameserver>> read_nameservers(
    const std::string& resolv_conf, const std::vector<netlink::IpAddress>& own_addresses);

class Upstream {
 public:
  // `on_failure` is called when none of the host's nameservers has answered a query.
  explicit Upstream(
      Env env, std::function<void()> on_failure = [] {})
      : env_(env), on_failure_(std::move(on_failure)), silent_(env) {}

  // Asks the nameservers in their order, as the host does, because only the first may know internal
  // names. Silent ones come last. Returns the first answer, or else the last refusal or failure.
  // Fails if none responds.
  Task<Result<Message>> exchange(QueryKey key);

  void set_host_servers(std::vector<Nameserver> servers) { host_servers_ = std::move(servers); }
  void configure(Settings settings) { settings_ = std::move(settings); }
  const Settings& settings() const { return settings_; }

 private:
  struct Attempt {
    Nameserver server;
    Duration timeout;
  };
  std::vector<Attempt> plan_attempts(std::span<const Nameserver> servers, std::string_view packet);
  Task<Result<Message>> query_server(Attempt attempt, std::string packet, QueryKey key,
                                     std::uint16_t id);

  Env env_;
  std::function<void()> on_failure_;
  Settings settings_;
  std::vector<Nameserver> host_servers_;  // from resolv.conf
  SilentServers silent_;
};

}  // namespace skiff::dns
