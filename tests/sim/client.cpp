#include "client.hpp"

#include <fmt/format.h>

#include "skiff/storage/store/transaction.hpp"

namespace skiff::sim {

using store::ItemPtr;
using store::Op;
using store::Range;
using store::Revision;

namespace {

constexpr std::size_t kHotKeys = 4;
constexpr std::size_t kColdKeys = 150;
constexpr std::size_t kVolatileKeys = 3;

struct Call {
  explicit Call(Executor executor) : changed(std::move(executor)) {}
  std::optional<Response> response;
  bool done = false;
  Signal changed;
};

Response not_sent() {
  Response response;
  response.error = Error{Code::unavailable, "no route"};
  response.refused = true;
  return response;
}

}  // namespace

Client::Client(ClientContext& context, int host)
    : context_(context), host_(host), rng_(context.world.rng("client" + std::to_string(host))) {
  mean_interval_ = rng_.between(5ms, 120ms);
  timeout_ = rng_.between(1s, 6s);
  preferred_server_ = static_cast<int>(rng_.below(8));
}

Task<std::optional<Response>> Client::call(Node& node, std::function<void(Node&, Reply)> request) {
  const auto state = std::make_shared<Call>(context_.world.executor());
  Net& net = context_.net;
  const int from = node.host();
  Reply reply = [&net, state, from, to = host_](Response response) {
    const auto shared = std::make_shared<Response>(std::move(response));
    net.message(from, to, [state, shared] {
      if (state->done) return;
      state->done = true;
      state->response = std::move(*shared);
      state->changed.notify_all();
    });
  };
  const bool sent = net.message(
      host_, from, [&node, request = std::move(request), reply] { request(node, reply); });
  if (!sent) {
    co_await context_.world.sleep(20ms);
    co_return not_sent();
  }
  context_.world.after(timeout_, [state] {
    state->done = true;
    state->changed.notify_all();
  });
  while (!state->done) co_await state->changed.wait();
  co_return std::move(state->response);
}

std::string Client::key() {
  const std::size_t n = rng_.below(100);
  if (n < 55) return "hot/" + std::to_string(rng_.below(kHotKeys));
  if (n < 93) return fmt::format("cold/{:03}", rng_.below(kColdKeys));
  return std::string(kVolatilePrefix) + std::to_string(rng_.below(kVolatileKeys));
}

void Client::randomize_value(Op& op) {
  op.value = fmt::format("{}.{}", host_, ++value_counter_);
  if (rng_.chance(0.1)) op.value += std::string(rng_.below(3000), '.');
  if (rng_.chance(0.3)) op.revision_slot = static_cast<std::uint32_t>(rng_.below(3));
  if (rng_.chance(0.6)) op.attributes.emplace_back("owner", "n" + std::to_string(rng_.below(3)));
}

Op Client::make_op() {
  Op op;
  op.key = key();
  op.is_volatile = op.key.starts_with(kVolatilePrefix);
  const auto seen = seen_.find(op.key);
  const std::size_t n = rng_.below(100);
  if (n < 20) {
    op.type = Op::Type::erase;
    if (n < 10 && seen != seen_.end() && seen->second != 0) op.expect = seen->second;
    if (n % 2 == 0) randomize_value(op);
    return op;
  }
  randomize_value(op);
  if (n < 35) {
    op.expect = 0;
  } else if (n < 70 && seen != seen_.end()) {
    op.expect = seen->second;
  }
  return op;
}

void Client::remember_revision(const ItemPtr& item, bool erased) {
  if (item->key == kTransactionKeys[2]) seen_counter_ = store::counter_value(item->value);
  Revision& seen = seen_[item->key];
  seen = erased ? 0 : std::max(seen, item->modified);
}

Client::WriteOutcome Client::evaluate(const Op& op, const Result<ItemPtr>& result,
                                      Checker::CallStart start) {
  if (result) {
    context_.checker.acknowledged(host_, op, *result, start);
    remember_revision(*result, op.type == Op::Type::erase);
    return WriteOutcome::done;
  }
  switch (result.error().code) {
    case Code::conflict:
    case Code::not_found:
    case Code::already_exists:
      context_.checker.refused(host_, op, result.error().code, start.floor);
      return WriteOutcome::refused;
    case Code::too_many_requests:
      return WriteOutcome::unsent;
    case Code::unavailable:
    case Code::timeout:
      return WriteOutcome::unknown;
    default:
      context_.world.violation("verdict", op.key + ": " + result.error().message);
      return WriteOutcome::unknown;
  }
}

Task<Client::WriteOutcome> Client::attempt(std::vector<Op> ops) {
  Node& node =
      *context_.servers[(static_cast<std::size_t>(preferred_server_)) % context_.servers.size()];
  const Revision floor = context_.checker.floor();
  const Duration called = context_.world.now();
  std::function<void(Node&, Reply)> request = [ops](Node& n, Reply reply) {
    n.commit(ops, std::move(reply));
  };
  const auto response = co_await call(node, std::move(request));
  WriteOutcome outcome = WriteOutcome::unknown;
  for (std::size_t i = 0; i < ops.size(); ++i) {
    if (response && !response->error) {
      outcome = evaluate(ops[i], response->results[i], {floor, called});
    } else if (response && response->refused) {
      outcome = WriteOutcome::unsent;
    } else {
      outcome = WriteOutcome::unknown;
    }
    if (outcome == WriteOutcome::unknown) context_.world.count(Count::unknown);
    context_.world.note("wrote", host_, node.host(), static_cast<std::int64_t>(outcome),
                        ops[i].key);
  }
  if (outcome == WriteOutcome::unknown || outcome == WriteOutcome::unsent) {
    preferred_server_ = static_cast<int>(rng_.below(64));
    co_await context_.world.sleep(rng_.between(1ms, 100ms));
  }
  co_return outcome;
}

Task<void> Client::write() {
  std::vector<Op> ops;
  const std::size_t n = rng_.chance(0.1) ? 1 + rng_.below(6) : 1;
  while (ops.size() < n) ops.push_back(make_op());
  for (int tries = 0; tries < 3 && !context_.stopping; ++tries) {
    const WriteOutcome outcome = co_await attempt(ops);
    if (outcome == WriteOutcome::done) co_return;
    if (outcome == WriteOutcome::refused) {
      for (const Op& op : ops) seen_.erase(op.key);
      co_return;
    }
  }
}

Task<void> Client::transact() {
  // Either condition may be outdated.
  co_await read(rng_.chance(0.6) ? Range::prefix("txn/") : Range::key(kTransactionKeys[1]));
  Op op;
  op.key = kTransactionKeys[0];
  // Often larger than a Raft entry should be.
  op.value = fmt::format("{}.{}", host_, ++value_counter_) + std::string(rng_.below(6000), '.');
  op.puts = {{.key = kTransactionKeys[1], .value = op.value, .expect = seen_[kTransactionKeys[1]]}};
  op.increments = {{kTransactionKeys[2], seen_counter_, rng_.below(4), 1}};
  context_.checker.sending_transaction(op);
  co_await attempt({op});
}

Task<void> Client::read(std::optional<Range> wanted) {
  const std::size_t index = rng_.below(context_.servers.size());
  const bool linearizable = rng_.chance(0.7);
  Node& node = *context_.servers[linearizable ? index : rng_.below(context_.servers.size())];
  Range range = Range::key(key());
  if (rng_.chance(0.1)) range = Range::prefix(rng_.chance(0.5) ? "hot/" : "cold/");
  if (wanted) range = *wanted;
  const bool single = range.end.back() == '\0';
  const Revision floor = context_.checker.floor();
  const Duration called = context_.world.now();
  std::function<void(Node&, Reply)> request = [range, linearizable](Node& n, Reply reply) {
    n.read(range, linearizable, 0, std::move(reply));
  };
  const auto response = co_await call(node, std::move(request));
  if (!response || response->error) co_return;
  const store::Page& page = response->page;
  context_.world.note("read", host_, page.revision, static_cast<std::int64_t>(page.items.size()),
                      range.begin);
  for (const ItemPtr& item : page.items) remember_revision(item, false);
  if (single && page.items.empty()) seen_[range.begin] = 0;
  context_.checker.read({host_, node.host(), range, page.revision, page.items, linearizable},
                        {floor, called});
}

Task<void> Client::run() {
  while (!context_.stopping) {
    if (context_.transactions && rng_.chance(0.1)) {
      co_await transact();
    } else if (rng_.chance(0.6)) {
      co_await write();
    } else {
      co_await read();
    }
    co_await context_.world.sleep(rng_.between(Duration{}, 2 * mean_interval_));
  }
}

}  // namespace skiff::sim
