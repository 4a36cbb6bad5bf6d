// Resolves DNS queries from the cluster zone, then the cache, then upstream nameservers.
#pragma once

#include "cache.hpp"
#include "upstream.hpp"
#include "zone.hpp"

namespace skiff::dns {

class Resolver {
 public:
  // All references outlive this.
  Resolver(Env env, const Zone& zone, Upstream& upstream);

  // The reply, when nobody else has to be asked.
  std::optional<Message> answer_now(const Message& query);
  // The reply in any case; "server failure" when nobody knows.
  Task<Message> answer(Message query);

 private:
  // A reply in the making.
  struct Pursuit {
    Message reply;
    Asked next;  // to be asked of other servers, unless `done`
    bool done = false;
  };
  Pursuit begin(const Message& query);
  void finish(Pursuit& pursuit, Message found) const;

  Env env_;
  const Zone& zone_;
  Upstream& upstream_;
  Cache cache_;
};

// The reply before anything is known: id, question and flags of the query.
Message reply_to(const Message& query);

}  // namespace skiff::dns
