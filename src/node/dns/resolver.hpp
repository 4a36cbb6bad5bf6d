// Resolves DNS queries from the cluster zone, then the cache, then upstream nameservers.
#pragma once

#include "cache.hpp"
#include "upstream.hpp"
#include "zone.hpp"

namespace skiff::dns {

// The size of the largest datagram that the sender of `query` accepts.
std::size_t datagram_limit(const Message& query);

class Resolver {
 public:
  // All references outlive this.
  Resolver(Env env, const Zone& zone, Upstream& upstream);

  // Sets a source of addresses for names outside the zone. Names without any go upstream.
  using Hosts = std::function<std::vector<netlink::IpAddress>(const Name& lower_case)>;
  void set_hosts(Hosts hosts) { hosts_ = std::move(hosts); }

  // Returns the response if no upstream query is needed.
  std::optional<Message> resolve_local(const Message& query);
  // Always returns a response; SERVFAIL if resolution fails.
  Task<Message> answer(Message query);

 private:
  // The state of a resolution in progress.
  struct Resolution {
    Message reply;
    QueryKey next;  // the next upstream query, unless `done`
    bool done = false;
    Name rewritten{};  // looked up in place of the question's name; "" if there is no rewrite
  };
  Resolution begin(const Message& query);
  static Message take_reply(Resolution& resolution);
  bool answer_host(const Question& question, Message& reply) const;
  void finish(Resolution& resolution, Message response) const;

  Env env_;
  const Zone& zone_;
  Upstream& upstream_;
  Cache cache_;
  Hosts hosts_;
};

// Returns an empty response with the query's ID, question and flags.
Message reply_to(const Message& query);

}  // namespace skiff::dns
