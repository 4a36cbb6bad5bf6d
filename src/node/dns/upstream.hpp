// Forwards queries to upstream nameservers over UDP, retrying over TCP if the response is
// truncated.
#pragma once

#include <boost/asio/ip/address.hpp>
#include <map>
#include <string>
#include <vector>

#include "cache.hpp"
#include "skiff/api/view.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/linux/netlink.hpp"

namespace skiff::dns {

struct Nameserver {
  netlink::IpAddress address;
  std::uint16_t port = 53;
  unsigned zone = 0;  // the interface index of a link-local address
  bool operator==(const Nameserver&) const = default;
};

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

class Upstream {
 public:
  // Addresses in `own_addresses` are never queried, to prevent loops. `resolv_conf` is a path; ""
  // for the host's.
  Upstream(Env env, std::vector<netlink::IpAddress> own_addresses, std::string resolv_conf)
      : env_(env), own_addresses_(std::move(own_addresses)), resolv_conf_(std::move(resolv_conf)) {}

  // Returns the first response other than SERVFAIL or REFUSED, or else the last result. Tries the
  // last successful nameserver first. The list is reloaded periodically, since laptops change
  // networks. Fails if none responds.
  Task<Result<Message>> exchange(QueryKey key);

  // The nameservers for names outside stub domains, as they are configured now.
  static Task<std::vector<netlink::IpAddress>> addresses_of(Upstream copy);

  void configure(Settings settings) { settings_ = std::move(settings); }
  const Settings& settings() const { return settings_; }

 private:
  Task<void> reload_resolv_conf();
  Task<Result<Message>> query_server(Nameserver server, std::string packet, QueryKey key,
                                     std::uint16_t id);

  Env env_;
  std::vector<netlink::IpAddress> own_addresses_;
  std::string resolv_conf_;
  Settings settings_;
  std::vector<Nameserver> host_servers_;  // from resolv.conf
  std::size_t preferred_ = 0;             // index of the one that answered last
  bool failed_ = false;                   // none of them answered the last query
  bool has_listed_servers_ = false;       // host_servers_ is not just the default
  std::optional<TimePoint> read_at_;
};

}  // namespace skiff::dns
