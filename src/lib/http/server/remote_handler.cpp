#include "server/remote_handler.hpp"

#include <boost/asio/bind_cancellation_slot.hpp>
#include <boost/asio/this_coro.hpp>

#include "server/connection.hpp"
#include "skiff/lib/base/scope_exit.hpp"

namespace skiff::http {

struct RemoteHandler::Call {
  // Written before the first message, and then used by the event loop only.
  Request request;
  bool authenticated = false;
  bool body_follows = false;

  // Connection thread only. Valid for all messages from the loop, of which finish() sends the last.
  ConnectionSide* connection = nullptr;

  // Event loop only. Null once the handler has returned, but messages may still arrive.
  RemoteExchange* exchange = nullptr;
  std::unique_ptr<TaskGroup> group;
};

// Performs the handler's operations on the real Exchange: one read and one write at a time.
class RemoteHandler::ConnectionSide {
 public:
  ConnectionSide(RemoteHandler& remote, std::shared_ptr<Call> call, Exchange& real)
      : exchange(real),
        remote_(remote),
        call_(std::move(call)),
        changed_(remote.thread_, asio::steady_timer::time_point::max()) {}
  ~ConnectionSide() { SKIFF_ASSERT(ended(), "a connection did not wait for its handler"); }

  // These report their result to the RemoteExchange.
  void write(Task<Result<void>> operation);
  void read(Task<Result<std::string>> operation);

  Task<Result<void>> upgrade(Headers headers) {
    SKIFF_CO_TRY(stream, co_await exchange.upgrade(std::move(headers)));
    co_return Result<void>();
  }

  void handler_returned(std::optional<Response> response, bool aborted) {
    if (response) exchange.respond(std::move(*response));
    if (aborted) exchange.abort();
    returned_ = true;
    changed_.cancel();
  }

  // Returns when the handler and its operations have ended. Cancellation is passed on to them, and
  // stays visible to the caller.
  Task<void> wait() {
    co_await asio::this_coro::throw_if_cancelled(false);
    while (!ended()) {
      boost::system::error_code ignored;
      co_await changed_.async_wait(error_into(ignored));
      const auto state = co_await asio::this_coro::cancellation_state;
      if (state.cancelled() != asio::cancellation_type::none && !std::exchange(canceled_, true)) {
        remote_.to_loop_.send([call = call_] {
          if (call->group) call->group->cancel();
        });
      }
      if (!canceled_ && !returned_) continue;
      for (Slot* slot : {&reading_, &writing_}) {
        if (slot->busy) slot->cancellation.emit(asio::cancellation_type::terminal);
      }
    }
    co_await asio::this_coro::throw_if_cancelled(true);
  }

  Exchange& exchange;
  ByteStream* stream = nullptr;  // after upgrade()

 private:
  struct Slot {
    asio::cancellation_signal cancellation;
    bool busy = false;
  };

  bool ended() const noexcept { return returned_ && !reading_.busy && !writing_.busy; }

  template <class T, class Report>
  void run(Slot& slot, Task<Result<T>> operation, Report report) {
    const auto canceled = [] { return Error{Code::canceled, "the client disconnected"}; };
    if (canceled_) return report(canceled());
    slot.busy = true;
    const auto done = [this, &slot, report, canceled](std::exception_ptr error, Result<T> result) {
      slot.busy = false;
      if (returned_) changed_.cancel();
      if (log_if_failed(error)) exchange.abort();
      report(error ? Result<T>(canceled()) : std::move(result));
    };
    asio::co_spawn(remote_.thread_, std::move(operation),
                   asio::bind_cancellation_slot(slot.cancellation.slot(), done));
  }

  RemoteHandler& remote_;
  const std::shared_ptr<Call> call_;
  asio::steady_timer changed_;  // not a Signal, whose wait() throws once the task is cancelled
  Slot reading_, writing_;
  bool canceled_ = false;
  bool returned_ = false;
};

// What the handler sees. An operation continues if the task that waits for it is cancelled, and the
// next one in the same direction waits for it, so no data is lost or reordered.
class RemoteHandler::RemoteExchange final : public Exchange, public BodyReader {
 public:
  RemoteExchange(RemoteHandler& remote, std::shared_ptr<Call> call)
      : remote_(remote), call_(std::move(call)), changed_(remote.loop_.executor) {
    call_->exchange = this;
  }

  void respond(Response response) override {
    begin_response();
    response_ = std::move(response);
  }
  Task<Result<void>> start(Response response) override {
    begin_response();
    started_ = true;
    return send([response = std::move(response)](ConnectionSide& c) mutable {
      c.write(c.exchange.start(std::move(response)));
    });
  }
  Task<Result<void>> write(Buffers part) override {
    SKIFF_ENSURE(started_, "write() needs start() before it");
    return send([part = std::move(part)](ConnectionSide& c) mutable {
      c.write(c.exchange.write(std::move(part)));
    });
  }
  void abort() noexcept override { aborted_ = true; }
  Task<Result<ByteStream*>> upgrade(Headers headers) override;
  bool responded() const noexcept override { return responded_; }
  void cancel_on_disconnect() override {
    post([](ConnectionSide& c) { c.exchange.cancel_on_disconnect(); });
  }
  void mark_authenticated() override {
    if (std::exchange(call_->authenticated, true)) return;
    post([](ConnectionSide& c) { c.exchange.mark_authenticated(); });
  }
  void set_read_ahead(std::size_t bytes) override {
    post([bytes](ConnectionSide& c) { c.exchange.set_read_ahead(bytes); });
  }
  bool body_follows() const noexcept override { return call_->body_follows || received_; }
  Task<Result<std::string>> read_body() override {
    return receive(
        [](ConnectionSide& c) { c.read(dynamic_cast<BodyReader&>(c.exchange).read_body()); });
  }

  using Operation = std::function<void(ConnectionSide&)>;
  void post(Operation operation) {
    remote_.to_thread_.send(
        [call = call_, operation = std::move(operation)] { operation(*call->connection); });
  }
  // `operation` calls ConnectionSide::write().
  Task<Result<void>> send(Operation operation) {
    while (sending_) co_await changed_.wait();
    post(std::move(operation));
    sending_ = true;
    try {
      while (sending_) co_await changed_.wait();
    } catch (const boost::system::system_error&) {
      if (sending_) throw;  // otherwise the result arrived before the cancellation
    }
    co_return sent_;
  }
  // `operation` calls ConnectionSide::read().
  Task<Result<std::string>> receive(Operation operation) {
    if (!received_ && !std::exchange(receiving_, true)) post(std::move(operation));
    while (!received_) co_await changed_.wait();
    co_return *std::exchange(received_, std::nullopt);
  }

  void on_sent(Result<void> result) {
    sending_ = false;
    sent_ = std::move(result);
    changed_.notify_all();
  }
  void on_received(Result<std::string> result, bool body_follows) {
    receiving_ = false;
    received_ = std::move(result);
    call_->body_follows = body_follows;
    changed_.notify_all();
  }

  void finish(bool failed) { remote_.finish(call_, std::move(response_), aborted_ || failed); }

 private:
  void begin_response() {
    SKIFF_ENSURE(!responded_, "a response was already sent");
    responded_ = true;
  }

  RemoteHandler& remote_;
  const std::shared_ptr<Call> call_;
  Signal changed_;
  std::optional<Response> response_;
  std::unique_ptr<ByteStream> upgraded_;
  Result<void> sent_;
  std::optional<Result<std::string>> received_;
  bool responded_ = false;
  bool started_ = false;
  bool aborted_ = false;
  bool sending_ = false;
  bool receiving_ = false;
};

class RemoteHandler::RemoteStream final : public ByteStream {
 public:
  explicit RemoteStream(RemoteExchange& exchange) : exchange_(exchange) {}

  Task<Result<std::string>> read() override {
    return exchange_.receive([](ConnectionSide& c) { c.read(c.stream->read()); });
  }
  Task<Result<void>> write(Buffers data) override {
    return exchange_.send([data = std::move(data)](ConnectionSide& c) mutable {
      c.write(c.stream->write(std::move(data)));
    });
  }
  void finish() noexcept override {
    exchange_.post([](ConnectionSide& c) { c.stream->finish(); });
  }
  void close() noexcept override {
    exchange_.post([](ConnectionSide& c) { c.stream->close(); });
  }

 private:
  RemoteExchange& exchange_;
};

Task<Result<ByteStream*>> RemoteHandler::RemoteExchange::upgrade(Headers headers) {
  begin_response();
  const Result<void> sent =
      co_await send([headers = std::move(headers)](ConnectionSide& c) mutable {
        c.write(c.upgrade(std::move(headers)));
      });
  if (!sent) {
    responded_ = sent.error().code != Code::bad_request;  // HTTP/2 refuses without responding
    co_return sent.error();
  }
  upgraded_ = std::make_unique<RemoteStream>(*this);
  co_return upgraded_.get();
}

void RemoteHandler::ConnectionSide::write(Task<Result<void>> operation) {
  run(writing_, std::move(operation), [this](Result<void> result) {
    remote_.to_loop_.send([call = call_, result = std::move(result)]() mutable {
      if (call->exchange != nullptr) call->exchange->on_sent(std::move(result));
    });
  });
}

void RemoteHandler::ConnectionSide::read(Task<Result<std::string>> operation) {
  run(reading_, std::move(operation), [this](Result<std::string> result) {
    const bool more = dynamic_cast<BodyReader&>(exchange).body_follows();
    remote_.to_loop_.send([call = call_, result = std::move(result), more]() mutable {
      if (call->exchange != nullptr) call->exchange->on_received(std::move(result), more);
    });
  });
}

RemoteHandler::RemoteHandler(Env loop, Executor thread, Handler& handler)
    : loop_(std::move(loop)),
      thread_(std::move(thread)),
      handler_(handler),
      to_loop_(thread_, loop_.executor),
      to_thread_(loop_.executor, thread_) {}

Task<ClientIdentity> RemoteHandler::identify(Request header, Connection* connection) {
  struct Query {
    // Null once abandoned, so that the queue of a busy loop holds no memory outside the budget.
    AtomicSharedPtr<const Request> header;
    Signal* answered = nullptr;              // connection thread only
    std::optional<ClientIdentity> identity;  // connection thread only
  };
  const auto query = std::make_shared<Query>();
  query->header.store(std::make_shared<const Request>(std::move(header)));
  query->answered = &connection->identified_or_evicted;
  const ScopeExit abandon([&] {
    query->header.store(nullptr);
    query->answered = nullptr;
  });
  to_loop_.send([this, query, authenticated = connection->memory.is_authenticated()] {
    const std::shared_ptr<const Request> request = query->header.load();
    if (!request) return;
    ClientIdentity identity{Authentication::failed};
    try {
      identity = identify_client(handler_, *request, authenticated);
    } catch (...) {
      log_if_failed(std::current_exception());
    }
    to_thread_.send([query, identity = std::move(identity)] {
      query->identity = identity;
      if (query->answered != nullptr) query->answered->notify_all();
    });
  });
  while (!query->identity && connection->stream.is_open()) co_await query->answered->wait();
  co_return std::move(query->identity).value_or(ClientIdentity{Authentication::failed});
}

// Not a coroutine, so that a watch does not keep another Request in a frame.
Task<void> RemoteHandler::handle(Request request, Exchange& exchange, bool authenticated) {
  auto call = std::make_shared<Call>();
  call->request = std::move(request);
  call->authenticated = authenticated;
  call->body_follows = dynamic_cast<BodyReader&>(exchange).body_follows();
  return wait_for_handler(std::move(call), &exchange);
}

Task<void> RemoteHandler::wait_for_handler(std::shared_ptr<Call> call, Exchange* exchange) {
  ConnectionSide connection(*this, call, *exchange);
  call->connection = &connection;
  to_loop_.send([this, call] { spawn_handler(call); });
  co_await connection.wait();
}

void RemoteHandler::spawn_handler(const std::shared_ptr<Call>& call) noexcept {
  constexpr std::size_t kMaxUsedGroups = 256;
  try {
    while (!used_groups_.empty() && used_groups_.front()->size() == 0) {
      call->group = std::move(used_groups_.front());
      used_groups_.pop_front();
      if (used_groups_.size() < kMaxUsedGroups) break;
    }
    if (!call->group) call->group = std::make_unique<TaskGroup>(loop_.executor);
    call->group->reopen();
    call->group->spawn("http request", run_handler(call));
  } catch (...) {
    log_if_failed(std::current_exception());
    finish(call, std::nullopt, true);
  }
}

Task<void> RemoteHandler::run_handler(std::shared_ptr<Call> call) {
  RemoteExchange exchange(*this, call);
  bool failed = true;
  const ScopeExit finish([&] { exchange.finish(failed); });
  std::exception_ptr error;
  try {
    co_await handler_.handle(std::move(call->request), exchange);
  } catch (...) {
    error = std::current_exception();
  }
  failed = log_if_failed(error);
}

void RemoteHandler::finish(const std::shared_ptr<Call>& call, std::optional<Response> response,
                           bool aborted) {
  call->exchange = nullptr;
  if (call->group) used_groups_.push_back(std::move(call->group));
  to_thread_.send([call, response = std::move(response), aborted]() mutable {
    call->connection->handler_returned(std::move(response), aborted);
  });
}

Task<void> RemoteHandler::join() {
  for (const auto& group : used_groups_) co_await group->join();
}

}  // namespace skiff::http
