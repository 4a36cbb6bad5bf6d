#include "resolver.hpp"

namespace skiff::dns {
namespace {

constexpr std::size_t kMaxEntries = 4096;  // cached responses
constexpr int kMaxAliases = 8;

// Returns the error code for queries that are rejected regardless of the name.
std::optional<Rcode> rejection(const Message& query) {
  if (query.edns && query.edns->version != 0) return Rcode::bad_version;
  if (query.opcode != 0) return Rcode::not_implemented;
  const std::uint16_t t = query.question.type;
  if (query.question.klass != kInternet || t == type::axfr || t == type::ixfr) {
    return Rcode::refused;
  }
  return std::nullopt;
}

}  // namespace

Message reply_to(const Message& query) {
  Message reply;
  reply.id = query.id;
  reply.opcode = query.opcode;
  reply.response = true;
  reply.recursion_desired = query.recursion_desired;
  reply.recursion_available = true;
  reply.checking_disabled = query.checking_disabled;
  reply.question = query.question;
  if (query.edns) reply.edns = Edns{kSafePayload, 0, query.edns->dnssec_ok};
  return reply;
}

Resolver::Resolver(Env env, const Zone& zone, Upstream& upstream)
    : env_(env), zone_(zone), upstream_(upstream), cache_(kMaxEntries) {}

// Follows CNAMEs as far as in-memory data allows.
Resolver::Resolution Resolver::begin(const Message& query) {
  Resolution p{reply_to(query), {query.question, false, query.checking_disabled}, false};
  p.next.dnssec_ok = query.edns && query.edns->dnssec_ok;
  if (const auto rcode = rejection(query)) {
    p.reply.rcode = *rcode;
    p.done = true;
    return p;
  }
  const std::uint16_t wanted = query.question.type;
  for (int i = 0; zone_.owns(p.next.question.name); ++i) {
    zone_.answer(p.next.question, p.reply);
    const auto& answer = p.reply.answer;
    const bool alias = !answer.empty() && answer.back().type == type::cname;
    if (!alias || wanted == type::cname || wanted == type::any || i == kMaxAliases) {
      p.done = true;
      return p;
    }
    p.next.question.name = answer.back().data;
  }
  if (answer_host(p.next.question, p.reply)) {
    p.done = true;
  } else if (auto known = cache_.find(p.next, env_.clock->now())) {
    finish(p, std::move(*known));
  } else if (!query.recursion_desired) {
    if (p.reply.answer.empty()) p.reply.rcode = Rcode::refused;
    p.done = true;
  }
  return p;
}

bool Resolver::answer_host(const Question& question, Message& reply) const {
  constexpr std::uint32_t kHostTtl = 30;
  if (!hosts_ || (question.type != type::a && question.type != type::aaaa)) return false;
  const std::vector<netlink::IpAddress> addresses = hosts_(lower(question.name));
  for (const netlink::IpAddress& a : addresses) {
    if (a.v6 != (question.type == type::aaaa)) continue;
    reply.answer.push_back({question.name, question.type, kInternet, kHostTtl,
                            std::string(a.view().begin(), a.view().end())});
  }
  return !addresses.empty();
}

void Resolver::finish(Resolution& p, Message found) const {
  Message& reply = p.reply;
  const bool alone = reply.answer.empty();
  reply.authoritative = false;
  reply.authentic = alone && found.authentic;
  reply.truncated = found.truncated;
  // Extended RCODEs concern only our exchange with the upstream server.
  reply.rcode = found.rcode > Rcode{15} ? Rcode::server_failure : found.rcode;
  const auto append = [](std::vector<Record>& to, std::vector<Record>& from) {
    to.insert(to.end(), std::make_move_iterator(from.begin()), std::make_move_iterator(from.end()));
  };
  append(reply.answer, found.answer);
  append(reply.authority, found.authority);
  append(reply.additional, found.additional);
  p.done = true;
}

std::optional<Message> Resolver::resolve_local(const Message& query) {
  Resolution p = begin(query);
  if (!p.done) return std::nullopt;
  return std::move(p.reply);
}

Task<Message> Resolver::answer(Message query) {
  Resolution p = begin(query);
  if (p.done) co_return std::move(p.reply);
  QueryKey requested = p.next;
  Result<Message> found = co_await upstream_.exchange(requested);
  if (found) {
    cache_.put(p.next, *found, env_.clock->now());
    finish(p, std::move(*found));
  } else {
    p.reply.rcode = Rcode::server_failure;
  }
  co_return std::move(p.reply);
}

}  // namespace skiff::dns
