#include "proxy/response_timeouts.hpp"

#include <boost/asio/bind_cancellation_slot.hpp>
#include <boost/asio/ip/tcp.hpp>

#include "policy/transports.hpp"
#include "skiff/lib/base/scope_exit.hpp"

namespace skiff::ingress {
namespace {

constexpr Duration kProbePeriod = 3s;

Task<bool> accepts_connections(Executor executor, EndpointPtr endpoint) {
  const Result<http::Url> url = http::Url::parse("http://" + endpoint->authority);
  if (!url) co_return false;
  boost::system::error_code ec;
  const asio::ip::tcp::endpoint to(asio::ip::make_address(url->host, ec), url->port);
  if (ec) co_return false;
  asio::ip::tcp::socket socket(executor);
  co_await socket.async_connect(to, error_into(ec));
  co_return !ec;
}

}  // namespace

struct ResponseTimeouts::Call {
  TimePoint deadline;
  EndpointPtr probed;
  asio::cancellation_signal signal;
  std::optional<Queue::iterator> entry;  // empty once the call has ended or was cancelled
  std::optional<Error> failure;          // why it was cancelled
};

ResponseTimeouts::ResponseTimeouts(Env env, TaskGroup& group)
    : env_(env), group_(group), earlier_(env.executor) {}

void ResponseTimeouts::schedule(const CallPtr& call, TimePoint when) {
  remove(*call);
  call->entry = queue_.emplace_hint(queue_.end(), when, call);
  if (when >= wake_at_) return;
  wake_at_ = when;
  earlier_.notify_all();
}

void ResponseTimeouts::schedule_next_check(const CallPtr& call) {
  const TimePoint next_probe = call->probed ? env_.clock->now() + kProbePeriod : TimePoint::max();
  schedule(call, std::min(call->deadline, next_probe));
}

void ResponseTimeouts::remove(Call& call) {
  if (const auto entry = std::exchange(call.entry, std::nullopt)) queue_.erase(*entry);
}

void ResponseTimeouts::cancel(Call& call, Error reason) {
  remove(call);
  call.failure = std::move(reason);
  call.signal.emit(asio::cancellation_type::terminal);
}

Task<ResponseTimeouts::Response> ResponseTimeouts::wait(Task<Response> call, Duration timeout,
                                                        EndpointPtr probed) {
  auto slot = (co_await asio::this_coro::cancellation_state).slot();
  const auto state = std::make_shared<Call>();
  state->deadline = env_.clock->now() + timeout;
  state->probed = std::move(probed);
  schedule_next_check(state);
  const ScopeExit done([&] {
    slot.clear();
    remove(*state);
  });
  // The call has a signal of its own, so that cancelling it does not cancel the caller.
  if (slot.is_connected()) {
    slot.assign([signal = &state->signal](asio::cancellation_type type) { signal->emit(type); });
  }
  try {
    co_return co_await asio::co_spawn(
        env_.executor, std::move(call),
        asio::bind_cancellation_slot(state->signal.slot(), asio::use_awaitable));
  } catch (const boost::system::system_error&) {
    if (!state->failure) throw;
  }
  co_return *state->failure;
}

Task<void> ResponseTimeouts::wait_for_earlier(TimePoint when) {
  while (wake_at_ >= when) co_await earlier_.wait();
}

Task<void> ResponseTimeouts::run() {
  for (;;) {
    wake_at_ = queue_.empty() ? TimePoint::max() : queue_.begin()->first;
    co_await wait_for_earlier(TimePoint::max());
    // Calls that end leave the timer alone, so it usually expires with nothing to do.
    while (env_.clock->now() < wake_at_) {
      co_await race(env_.clock->sleep_until(wake_at_), wait_for_earlier(wake_at_));
    }
    const TimePoint now = env_.clock->now();
    while (!queue_.empty() && queue_.begin()->first <= now) {
      const CallPtr call = queue_.begin()->second;
      if (call->deadline <= now) {
        cancel(*call, {Code::timeout, "no response"});
      } else {
        schedule(call, call->deadline);
        group_.spawn("probe of an endpoint", probe(call));
      }
    }
  }
}

Task<void> ResponseTimeouts::probe(CallPtr call) {
  const std::optional<bool> accepts = co_await race_for(
      accepts_connections(env_.executor, call->probed), env_.clock->sleep_for(kConnectTimeout));
  if (!call->entry) co_return;
  if (accepts.value_or(false)) {
    schedule_next_check(call);
  } else {
    cancel(*call, {Code::unavailable, "the backend is unavailable"});
  }
}

}  // namespace skiff::ingress
