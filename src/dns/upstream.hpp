// Forwards queries to upstream nameservers over UDP, retrying over TCP if the response is
// truncated.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "cache.hpp"
#include "skiff/api/value.hpp"
#include "skiff/base/env.hpp"
#include "skiff/linux/netlink.hpp"

namespace skiff::dns {

struct Peer {
  netlink::IpAddress address;
  std::uint16_t port = 53;
  bool operator==(const Peer&) const = default;
};

// Other servers than resolv.conf's.
struct Settings {
  std::vector<Peer> servers;                // empty: those of resolv.conf
  std::map<Name, std::vector<Peer>> stubs;  // by domain, in lower case
  bool operator==(const Settings&) const = default;

  // From the ConfigMap's `data`. What makes no sense is left out; `problem` says what.
  static Settings parse(const api::Value& data, std::string* problem);
  // The servers for a name: those of the longest domain it is below.
  const std::vector<Peer>* stub_for(const Name& name) const;
};

class Upstream {
 public:
  // `own`: never asked, or questions would go round in circles. `resolv_conf`: a path, "" for the
  // machine's.
  Upstream(Env env, std::vector<netlink::IpAddress> own, std::string resolv_conf);

  // The answer of the first server that gives one: the one that did last time is asked first. They
  // are read anew from time to time: laptops change networks. unavailable when nobody answers.
  Task<Result<Message>> ask(Asked asked);

  void set(Settings settings) { settings_ = std::move(settings); }

 private:
  Task<void> refresh();
  Task<Result<Message>> ask_one(Peer peer, std::string packet, Asked asked, std::uint16_t id);

  Env env_;
  std::vector<netlink::IpAddress> own_;
  std::string resolv_conf_;
  Settings settings_;
  std::vector<Peer> peers_;
  std::size_t good_ = 0;  // index of the one that answered last
  std::optional<TimePoint> read_at_;
};

}  // namespace skiff::dns
