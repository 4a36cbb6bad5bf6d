#include "silent_servers.hpp"

#include <algorithm>

#include "upstream.hpp"

namespace skiff::dns {
namespace {

// Without queries there are no probes, so what is known becomes too old.
constexpr Duration kSilenceLifetime = 30s;
constexpr std::size_t kMaxRememberedServers = 64;

}  // namespace

asio::ip::udp::endpoint endpoint_of(const Nameserver& server) {
  return {address_of(server), server.port};
}

SilentServers::Entry& SilentServers::entry_of(const Nameserver& server) {
  const auto found = std::ranges::find(entries_, server, &Entry::server);
  if (found != entries_.end()) {
    entries_.splice(entries_.begin(), entries_, found);
    return entries_.front();
  }
  if (entries_.size() == kMaxRememberedServers) entries_.pop_back();
  return entries_.emplace_front(server);
}

void SilentServers::record_response(const Nameserver& server) {
  entry_of(server) = {server, env_.clock->now()};
}

void SilentServers::record_silence(const Nameserver& server, TimePoint sent) {
  Entry& entry = entry_of(server);
  if (entry.responded < sent) entry.silent_until = env_.clock->now() + kSilenceLifetime;
}

bool SilentServers::check(const Nameserver& server, std::string_view query) {
  Entry& entry = entry_of(server);
  const TimePoint now = env_.clock->now();
  if (entry.silent_until <= now) return false;
  boost::system::error_code ec;
  if (entry.probe && entry.probe->available(ec) > 0) {
    record_response(server);
    return false;
  }
  if (!entry.probe) {
    entry.probe.emplace(env_.executor).connect(endpoint_of(server), ec);
    if (!ec) entry.probe->non_blocking(true, ec);
  }
  if (!ec) entry.probe->send(asio::buffer(query), 0, ec);
  if (ec) entry.probe.reset();  // the host may have another address by now
  entry.silent_until = now + kSilenceLifetime;
  return true;
}

}  // namespace skiff::dns
