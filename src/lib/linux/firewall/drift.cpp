// Batches and kernel dumps consist of the same NFT_MSG_NEW... messages, so one function digests
// both.
#include <fmt/format.h>
#include <linux/netfilter/nf_tables.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/netlink.h>

#include <algorithm>
#include <cstring>

#include "firewall/query.hpp"
#include "skiff/lib/base/fnv.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/linux/nft_drift.hpp"

namespace skiff::nft {
namespace {

std::uint64_t hash_bytes(ByteView bytes, std::uint64_t hash = kFnv64OffsetBasis) {
  return fnv1a_64({reinterpret_cast<const char*>(bytes.data()), bytes.size()}, hash);
}

// A value or a verdict.
std::uint64_t hash_data(const Attributes& data, std::uint64_t hash = kFnv64OffsetBasis) {
  const Attributes verdict = data.nested(NFTA_DATA_VERDICT);
  hash = hash_bytes(data.bytes(NFTA_DATA_VALUE), hash);
  hash = hash_bytes(verdict.bytes(NFTA_VERDICT_CODE), hash);
  return hash_bytes(verdict.bytes(NFTA_VERDICT_CHAIN), hash);
}

// Covers only what the kernel returns as it was sent. It renumbers registers and adds defaults.
std::uint64_t hash_rule(const Attributes& rule, std::uint64_t hash) {
  for (const Attributes& expression : rule.list(NFTA_RULE_EXPRESSIONS)) {
    const std::string name = expression.text(NFTA_EXPR_NAME);
    const Attributes data = expression.nested(NFTA_EXPR_DATA);
    hash = fnv1a_64(name, hash);
    if (name == "cmp") {
      hash = hash_data(data.nested(NFTA_CMP_DATA), hash_bytes(data.bytes(NFTA_CMP_OP), hash));
    } else if (name == "immediate") {
      hash = hash_data(data.nested(NFTA_IMMEDIATE_DATA), hash);
    } else if (name == "lookup") {
      hash = hash_bytes(data.bytes(NFTA_LOOKUP_SET), hash);
    }
  }
  return hash;
}

std::uint64_t hash_hook(const Attributes& chain) {
  const Attributes hook = chain.nested(NFTA_CHAIN_HOOK);
  const std::uint64_t hash = hash_bytes(chain.bytes(NFTA_CHAIN_POLICY));
  return hash_bytes(hook.bytes(NFTA_HOOK_PRIORITY),
                    hash_bytes(hook.bytes(NFTA_HOOK_HOOKNUM), hash));
}

// Returns the name of the first entry that differs or exists on one side only.
template <class Map>
std::string first_difference(const Map& a, const Map& b) {
  const auto [in_a, in_b] = std::ranges::mismatch(a, b);
  if (in_a == a.end()) return in_b == b.end() ? "" : in_b->first;
  return in_b == b.end() ? in_a->first : std::min(in_a->first, in_b->first);
}

}  // namespace

void ExpectedTables::apply(std::uint16_t type, ByteView payload) {
  if (type >> 8U != NFNL_SUBSYS_NFTABLES || payload.empty()) return;
  const Attributes a = Attributes::of_message(payload);
  const Key key{payload.front(), a.text(1)};  // attribute 1 names the table in all messages
  const unsigned operation = type & 0xffU;
  if (operation == NFT_MSG_NEWTABLE) tables_[key].flags = a.number(NFTA_TABLE_FLAGS);
  if (operation == NFT_MSG_DELTABLE) tables_.erase(key);
  const auto found = tables_.find(key);
  if (found == tables_.end()) return;
  Table& table = found->second;
  if (operation == NFT_MSG_NEWCHAIN) {
    table.chains[a.text(NFTA_CHAIN_NAME)].hook = hash_hook(a);
  } else if (operation == NFT_MSG_DELCHAIN) {
    table.chains.erase(a.text(NFTA_CHAIN_NAME));
  } else if (operation == NFT_MSG_NEWRULE) {
    Chain& chain = table.chains[a.text(NFTA_RULE_CHAIN)];
    chain = {chain.hook, hash_rule(a, chain.rules), chain.count + 1};
  } else if (operation == NFT_MSG_DELRULE) {
    Chain& chain = table.chains[a.text(NFTA_RULE_CHAIN)];
    chain = {chain.hook, 0, 0};
  } else if (operation == NFT_MSG_NEWSET) {
    table.sets[a.text(NFTA_SET_NAME)].dynamic = (a.number(NFTA_SET_FLAGS) & NFT_SET_EVAL) != 0;
  } else if (operation == NFT_MSG_DELSET) {
    table.sets.erase(a.text(NFTA_SET_NAME));
  } else if (operation == NFT_MSG_NEWSETELEM || operation == NFT_MSG_DELSETELEM) {
    auto& values = table.sets[a.text(NFTA_SET_ELEM_LIST_SET)].values;
    for (const Attributes& element : a.list(NFTA_SET_ELEM_LIST_ELEMENTS)) {
      const std::uint64_t id =
          hash_data(element.nested(NFTA_SET_ELEM_KEY)) + element.number(NFTA_SET_ELEM_FLAGS);
      if (operation == NFT_MSG_DELSETELEM) {
        values.erase(id);
      } else {
        values[id] = hash_data(element.nested(NFTA_SET_ELEM_DATA));
      }
    }
  }
}

void ExpectedTables::record(const Batch& batch) {
  for (ByteView rest = batch.messages(); !rest.empty();) {
    nlmsghdr header{};
    std::memcpy(&header, rest.data(), sizeof header);
    apply(header.nlmsg_type, rest.subspan(sizeof header, header.nlmsg_len - sizeof header));
    rest = rest.subspan(header.nlmsg_len);
  }
}

Result<void> ExpectedTables::load(netlink::Socket& socket, const Key& key, Check check) {
  const auto read = [&](std::uint16_t type, const std::string& set) -> Result<void> {
    const Query request{type, key.first, type != NFT_MSG_GETTABLE, key.second, set};
    SKIFF_TRY(const auto messages, query(socket, request));
    for (const netlink::Message& message : messages) apply(message.type, message.payload);
    return {};
  };
  SKIFF_CHECK(read(NFT_MSG_GETTABLE, ""));
  if (check == Check::existence || !tables_.contains(key)) return {};
  for (const auto type : {NFT_MSG_GETCHAIN, NFT_MSG_GETRULE, NFT_MSG_GETSET}) {
    SKIFF_CHECK(read(type, ""));
  }
  for (const auto& [name, set] : tables_.at(key).sets) {
    if (!set.dynamic) SKIFF_CHECK(read(NFT_MSG_GETSETELEM, name));
  }
  return {};
}

Result<std::string> ExpectedTables::compare_table(netlink::Socket& socket, const Key& key,
                                                  Check check) const {
  ExpectedTables kernel;
  SKIFF_CHECK(kernel.load(socket, key, check));
  const auto family = static_cast<Family>(key.first);
  const char* prefix = family == Family::ipv6 ? "ip6" : family == Family::bridge ? "bridge" : "ip";
  const std::string name = fmt::format("table {} {}", prefix, key.second);
  if (!kernel.tables_.contains(key)) return name + " is missing";
  const Table &actual = kernel.tables_.at(key), &expected = tables_.at(key);
  if (actual.flags != expected.flags) return "the flags of " + name + " differ";
  if (check == Check::existence) return std::string();
  const std::string chain = first_difference(actual.chains, expected.chains);
  if (!chain.empty()) return fmt::format("chain {} of {} differs", chain, name);
  const std::string set = first_difference(actual.sets, expected.sets);
  return set.empty() ? set : fmt::format("set {} of {} differs", set, name);
}

Result<std::string> ExpectedTables::compare(netlink::Socket& socket, Check check) const {
  for (const auto& [key, table] : tables_) {
    SKIFF_TRY(const std::string first, compare_table(socket, key, check));
    if (first.empty()) continue;
    // A dump can skip entries while the kernel resizes a set or commits to another table.
    SKIFF_TRY(std::string second, compare_table(socket, key, check));
    if (!second.empty()) return second;
  }
  return std::string();
}

std::size_t ExpectedTables::size() const noexcept {
  std::size_t size = 0;
  for (const auto& [key, table] : tables_) {
    for (const auto& [name, chain] : table.chains) size += chain.count;
    for (const auto& [name, set] : table.sets) size += set.values.size();
  }
  return size;
}

// The kernel answers this request without taking a lock, so it can run on the event loop.
Result<std::uint32_t> RulesetWatcher::generation() {
  if (!socket_) {
    SKIFF_TRY(socket_, netlink::open_socket(netlink::Protocol::netfilter));
  }
  SKIFF_TRY(const auto messages, query(*socket_, {.type = NFT_MSG_GETGEN}));
  if (messages.empty())
    return Error{Code::internal,
                 "failed to read the nftables ruleset generation: empty netlink response"};
  return Attributes::of_message(messages.front().payload).number(NFTA_GEN_ID);
}

Task<Check> RulesetWatcher::next(Duration period) {
  for (bool logged = false;;) {
    // All watchers poll at the same instants, so that they wake the process once.
    const Duration phase = env_.clock->now().time_since_epoch() % period;
    co_await env_.clock->sleep_for(period - phase);
    const Result<std::uint32_t> current = generation();
    if (!current) {
      socket_.reset();
      if (std::exchange(logged, true)) continue;
      log::warn("nftables", "failed to watch the ruleset", {{"error", current.error()}});
      continue;
    }
    const bool changed = std::exchange(seen_, *current) != *current;
    if (checked_ != *current && env_.clock->now() >= next_contents_check_) {
      checked_ = *current;
      co_return Check::contents;
    }
    if (changed) co_return Check::existence;
  }
}

void RulesetWatcher::checked(std::size_t size, const std::string& difference) {
  constexpr int kMaxRepeats = 3;
  repeats_ = !difference.empty() && difference == difference_ ? repeats_ + 1 : 0;
  difference_ = difference;
  const Duration delay = std::min<Duration>(500us * static_cast<std::int64_t>(size), 30s);
  next_contents_check_ = env_.clock->now() + (repeats_ >= kMaxRepeats ? Duration(1min) : delay);
}

Result<void> OwnedTables::open() {
  if (!socket_) {
    SKIFF_TRY(socket_, netlink::open_socket(netlink::Protocol::netfilter));
  }
  return {};
}

Result<std::size_t> OwnedTables::apply(Batch batch, Result<void> (*send)(netlink::Socket&, Batch,
                                                                         std::size_t*)) {
  SKIFF_CHECK(open());
  std::size_t bytes = 0;
  expected_.record(batch);
  const Result<void> sent = send(*socket_, std::move(batch), &bytes);
  if (sent) return bytes;
  socket_.reset();
  return sent.error();
}

Task<void> OwnedTables::wait_for_check(Duration period) {
  const Check check = co_await watcher_.next(period);
  due_ = std::max(check, due_.value_or(check));
}

Task<bool> OwnedTables::was_changed(bool rebuilding) {
  const std::optional<Check> check = std::exchange(due_, std::nullopt);
  if (!check || rebuilding) co_return false;
  auto compare = [this, check]() -> Result<std::string> {
    SKIFF_CHECK(open());
    return expected_.compare(*socket_, *check);
  };
  const Result<std::string> difference = co_await env_.blocking->run(std::move(compare));
  if (!difference) {
    log::debug(component_, "failed to verify nftables rules", {{"error", difference.error()}});
    watcher_.postpone();
    co_return false;
  }
  if (check == Check::contents) watcher_.checked(expected_.size(), *difference);
  if (difference->empty()) co_return false;
  log::warn(component_, fmt::format("restoring {} that were changed externally", rules_),
            {{"change", *difference}});
  co_return true;
}

}  // namespace skiff::nft
