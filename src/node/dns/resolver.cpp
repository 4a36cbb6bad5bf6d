#include "resolver.hpp"

namespace skiff::dns {
namespace {

constexpr std::size_t kCacheSize = 4096;  // responses
constexpr int kMaxCnameChain = 8;

// Returns the error code for queries that are rejected regardless of the name.
std::optional<Rcode> rejection_code(const Message& query) {
  if (query.edns && query.edns->version != 0) return Rcode::bad_version;
  if (query.opcode != 0) return Rcode::not_implemented;
  const std::uint16_t t = query.question.type;
  if (query.question.klass != kClassIn || t == type::axfr || t == type::ixfr) {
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
  if (query.edns) reply.edns = Edns{kEdnsUdpSize, 0, query.edns->dnssec_ok};
  return reply;
}

std::size_t datagram_limit(const Message& query) {
  constexpr std::uint16_t kMaxSizeWithoutEdns = 512;
  return query.edns ? std::clamp(query.edns->payload, kMaxSizeWithoutEdns, kEdnsUdpSize)
                    : kMaxSizeWithoutEdns;
}

Resolver::Resolver(Env env, const Zone& zone, Upstream& upstream)
    : env_(env), zone_(zone), upstream_(upstream), cache_(kCacheSize) {}

// Follows CNAMEs as far as in-memory data allows.
Resolver::Resolution Resolver::begin(const Message& query) {
  Resolution r{reply_to(query), {query.question, false, query.checking_disabled}, false};
  r.next.dnssec_ok = query.edns && query.edns->dnssec_ok;
  if (const auto rcode = rejection_code(query)) {
    r.reply.rcode = *rcode;
    r.done = true;
    return r;
  }
  if (const Settings& settings = upstream_.settings(); !settings.rewrites.empty()) {
    r.rewritten = settings.rewrite(lower(query.question.name)).value_or(Name());
    if (!r.rewritten.empty()) r.next.question.name = r.rewritten;
  }
  const std::uint16_t wanted = query.question.type;
  for (int i = 0; zone_.owns(r.next.question.name); ++i) {
    const std::size_t before = r.reply.answer.size();
    zone_.answer(r.next.question, r.reply);
    const auto& answer = r.reply.answer;
    const bool alias = answer.size() > before && answer.back().type == type::cname;
    if (!alias || wanted == type::cname || wanted == type::any || i == kMaxCnameChain) {
      r.done = true;
      return r;
    }
    r.next.question.name = answer.back().data;
  }
  if (answer_host(r.next.question, r.reply)) {
    r.done = true;
  } else if (auto cached = cache_.find(r.next, env_.clock->now())) {
    finish(r, std::move(*cached));
  } else if (!query.recursion_desired) {
    if (r.reply.answer.empty()) r.reply.rcode = Rcode::refused;
    r.done = true;
  }
  return r;
}

// Clients discard records that are not for the name that they asked for.
Message Resolver::take_reply(Resolution& r) {
  if (r.rewritten.empty()) return std::move(r.reply);
  for (Record& record : r.reply.answer) {
    if (iequals(record.name, r.rewritten)) record.name = r.reply.question.name;
  }
  r.reply.authentic_data = false;
  return std::move(r.reply);
}

bool Resolver::answer_host(const Question& question, Message& reply) const {
  constexpr std::uint32_t kHostTtl = 30;
  if (!hosts_ || (question.type != type::a && question.type != type::aaaa)) return false;
  const std::vector<netlink::IpAddress> addresses = hosts_(lower(question.name));
  for (const netlink::IpAddress& a : addresses) {
    if (a.v6 != (question.type == type::aaaa)) continue;
    reply.answer.push_back({question.name, question.type, kClassIn, kHostTtl,
                            std::string(a.view().begin(), a.view().end())});
  }
  return !addresses.empty();
}

void Resolver::finish(Resolution& r, Message response) const {
  Message& reply = r.reply;
  const bool no_alias = reply.answer.empty();
  reply.authoritative = false;
  reply.authentic_data = no_alias && response.authentic_data;
  reply.truncated = response.truncated;
  // Extended RCODEs concern only our exchange with the upstream server.
  reply.rcode = response.rcode > Rcode{15} ? Rcode::server_failure : response.rcode;
  const auto append = [](std::vector<Record>& to, std::vector<Record>& from) {
    to.insert(to.end(), std::make_move_iterator(from.begin()), std::make_move_iterator(from.end()));
  };
  append(reply.answer, response.answer);
  append(reply.authority, response.authority);
  append(reply.additional, response.additional);
  r.done = true;
}

std::optional<Message> Resolver::resolve_local(const Message& query) {
  Resolution r = begin(query);
  if (!r.done) return std::nullopt;
  return take_reply(r);
}

Task<Message> Resolver::answer(Message query) {
  Resolution r = begin(query);
  if (r.done) co_return take_reply(r);
  QueryKey key = r.next;
  Result<Message> response = co_await upstream_.exchange(key);
  if (response) {
    cache_.put(r.next, *response, env_.clock->now());
    finish(r, std::move(*response));
  } else {
    r.reply.rcode = Rcode::server_failure;
  }
  co_return take_reply(r);
}

}  // namespace skiff::dns
