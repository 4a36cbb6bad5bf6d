// Remembers the nameservers that do not respond, so that queries need not wait for them, and
// notices when one responds again.
#pragma once

#include <boost/asio/ip/udp.hpp>
#include <list>
#include <string_view>

#include "config.hpp"
#include "skiff/lib/base/env.hpp"

namespace skiff::dns {

asio::ip::udp::endpoint endpoint_of(const Nameserver& server);

class SilentServers {
 public:
  explicit SilentServers(Env env) : env_(env) {}

  void record_response(const Nameserver& server);
  // A server that has responded to anything since `sent` is not silent: it may drop one type of
  // query, or wait for a broken domain.
  void record_silence(const Nameserver& server, TimePoint sent);

  // If the server is silent, also sends it `query`, whose response a later call finds.
  bool check(const Nameserver& server, std::string_view query);

 private:
  struct Entry {
    Nameserver server;
    TimePoint responded = TimePoint::min();
    TimePoint silent_until = TimePoint::min();
    std::optional<asio::ip::udp::socket> probe = std::nullopt;
  };
  Entry& entry_of(const Nameserver& server);

  Env env_;
  std::list<Entry> entries_;  // most recently used first
};

}  // namespace skiff::dns
