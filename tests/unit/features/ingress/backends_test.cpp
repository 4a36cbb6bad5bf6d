// Load balancing, and the timeouts and probes of requests that wait for a backend.
#include <boost/asio/ip/tcp.hpp>
#include <catch2/catch_test_macros.hpp>

#include "config/route.hpp"
#include "proxy/response_timeouts.hpp"
#include "support/loop.hpp"

namespace skiff::ingress::backends_test {
namespace {

using Response = ResponseTimeouts::Response;

struct Outcome {
  std::optional<Response> response;
  bool call_ended = false;

  bool failed_with(Code code) const {
    return call_ended && response && !*response && response->error().code == code;
  }
};

struct TimeoutFixture {
  TimeoutFixture() { tasks.group.spawn("timeouts", timeouts.run()); }
  ~TimeoutFixture() {
    tasks.group.cancel();
    loop.run();
  }

  Task<Response> backend(Duration delay, Outcome* outcome) {
    struct End {
      Outcome* outcome;
      ~End() { outcome->call_ended = true; }
    } const end{outcome};
    co_await loop.clock.sleep_for(delay);
    co_return nullptr;
  }

  Task<void> request(Duration delay, Duration timeout, EndpointPtr probed, Outcome* outcome) {
    Response response = co_await timeouts.wait(backend(delay, outcome), timeout, probed);
    co_await yield();  // throws if the timeout cancelled this task too
    outcome->response.emplace(std::move(response));
  }

  const Outcome& start(Duration delay, Duration timeout, EndpointPtr probed = nullptr) {
    Outcome& outcome = outcomes.emplace_back();
    tasks.group.spawn("request", request(delay, timeout, std::move(probed), &outcome));
    loop.run();
    return outcome;
  }

  // Advances to the next probe, and waits in real time for its connection attempt.
  void run_probe() {
    const std::size_t before = tasks.group.size();
    loop.run(3s);
    while (tasks.group.size() > before) loop.io.run_one();
    loop.run();
  }

  test::Loop loop;
  std::deque<Outcome> outcomes;
  test::Tasks tasks{loop};
  ResponseTimeouts timeouts{loop.env, tasks.group};
};

}  // namespace

TEST_CASE("each request times out at its own deadline") {
  TimeoutFixture w;
  const Outcome& late = w.start(1h, 10s);
  const Outcome& early = w.start(1h, 1s);
  const Outcome& in_time = w.start(400ms, 500ms);
  w.loop.run(999ms);
  CHECK((in_time.response && in_time.response->has_value()));
  CHECK(!early.response);
  w.loop.run(1ms);
  CHECK(early.failed_with(Code::timeout));
  w.loop.run(8999ms);
  CHECK(!late.response);
  w.loop.run(1ms);
  CHECK(late.failed_with(Code::timeout));

  w.loop.run(1min);
  const Outcome& after_idle = w.start(1h, 2s);
  w.loop.run(2s);
  CHECK(after_idle.failed_with(Code::timeout));
}

TEST_CASE("cancelling a request cancels its call to the backend") {
  TimeoutFixture w;
  Outcome outcome;
  {
    test::Tasks caller(w.loop);
    caller.group.spawn("request", w.request(1h, 10s, nullptr, &outcome));
    w.loop.run(1s);
  }
  CHECK(outcome.call_ended);
  w.loop.run(1min);
  CHECK(!outcome.response);
}

TEST_CASE("a waiting request fails once its endpoint stops accepting connections") {
  TimeoutFixture w;
  asio::ip::tcp::acceptor listener(w.loop.io, {asio::ip::address_v4::loopback(), 0});
  const auto endpoint = std::make_shared<Endpoint>();
  endpoint->authority = "127.0.0.1:" + std::to_string(listener.local_endpoint().port());
  const Outcome& probed = w.start(1h, 1min, endpoint);
  const Outcome& not_probed = w.start(1h, 1min);
  w.run_probe();
  w.run_probe();
  CHECK(!probed.response);
  listener.close();
  w.run_probe();
  CHECK(probed.failed_with(Code::unavailable));
  CHECK(!not_probed.response);
}

TEST_CASE("endpoints that failed or were tried are picked last") {
  test::Loop loop;
  Backends backends(loop.env);
  Updates<Pool> pools;
  pools["web"] = Pool{.endpoints = {"10.0.0.1:80", "10.0.0.2:80", "10.0.0.3:80"}};
  pools["empty"] = Pool{};
  backends.update(pools);
  using Names = std::set<std::string>;
  const auto picked = [&](const Names& tried) {
    Names names;
    for (int i = 0; i < 200; ++i) {
      if (const EndpointPtr endpoint = backends.pick("web", tried))
        names.insert(endpoint->authority);
    }
    return names;
  };
  CHECK(backends.pick("empty", {}) == nullptr);
  const Names all = picked({});
  CHECK(all.size() == 3);
  CHECK(picked(all).empty());

  const Names others = {"10.0.0.2:80", "10.0.0.3:80"};
  backends.eject(*backends.pick("web", others));
  CHECK(picked({}) == others);
  CHECK(picked(others) == Names{"10.0.0.1:80"});
  loop.run(5s);
  CHECK(picked({}) == all);
}

}  // namespace skiff::ingress::backends_test
