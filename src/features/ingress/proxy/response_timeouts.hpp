// Ends requests whose backend does not respond. All requests share one timer, because race() with a
// timer for each request costs a second task and an exception. Loop thread only.
#pragma once

#include <map>
#include <memory>

#include "routing/backends.hpp"
#include "skiff/lib/http/client.hpp"

namespace skiff::ingress {

class ResponseTimeouts {
 public:
  using Response = Result<std::unique_ptr<http::ResponseStream>>;

  // Probes of endpoints run in `group`. *this must outlive it.
  ResponseTimeouts(Env env, TaskGroup& group);

  // Must be running for wait() to time out. Runs until cancelled.
  Task<void> run();

  // Returns the result of `call`, or cancels it after `timeout` and returns Code::timeout. If
  // `probed` is set, the call also fails, with Code::unavailable, when that endpoint stops
  // accepting connections. An established connection to a failed host would hang for minutes.
  Task<Response> wait(Task<Response> call, Duration timeout, EndpointPtr probed);

 private:
  struct Call;
  using CallPtr = std::shared_ptr<Call>;
  using Queue = std::multimap<TimePoint, CallPtr>;

  void schedule(const CallPtr& call, TimePoint when);
  void schedule_next_check(const CallPtr& call);
  void remove(Call& call);
  void cancel(Call& call, Error reason);
  Task<void> wait_for_earlier(TimePoint when);
  Task<void> probe(CallPtr call);

  Env env_;
  TaskGroup& group_;
  Queue queue_;                           // pending calls by the time of their next check
  TimePoint wake_at_ = TimePoint::max();  // no later than the first entry of queue_
  Signal earlier_;
};

}  // namespace skiff::ingress
