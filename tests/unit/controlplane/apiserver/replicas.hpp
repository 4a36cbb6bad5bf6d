// Three API servers, each with its own store on one shared log. Server 0 is the leader. The others
// lag as far as possible: they receive records only while every task waits.
#pragma once

#include <array>

#include "cluster.hpp"
#include "unit/storage/store/fixture_shared.hpp"

namespace skiff::test {

class Replicas {
 public:
  static constexpr std::size_t kCount = 3;

  explicit Replicas(std::uint64_t seed = 1, Extend extend = nullptr)
      : random(seed),
        env{io.get_executor(), &clock, &random, &metrics, &blocking},
        shared(std::make_shared<store::testing::SharedState>(env.executor)),
        tokens(env, {pki::PrivateKey::generate(random)}) {
    for (std::size_t n = 0; n < kCount; ++n) run(start(n, extend));
    replicate();
  }
  ~Replicas() {
    tasks.cancel();
    run(tasks.join());
  }
  Replicas(const Replicas&) = delete;
  Replicas& operator=(const Replicas&) = delete;

  store::testing::SharedLog& log(std::size_t n) { return *shared->servers.at(int(n) + 1); }
  registry::Registry& registry(std::size_t n) { return *servers_.at(n).registry; }
  apiserver::ApiServer& api(std::size_t n) { return *servers_.at(n).api; }
  store::Store& store(std::size_t n) { return *servers_.at(n).store; }

  static Call call(std::string method, std::string target, std::string body = "") {
    Call out{.method = std::move(method), .target = std::move(target), .body = std::move(body)};
    if (out.body.empty()) return out;
    const bool patch = out.method == "PATCH";
    out.headers.add("Content-Type", patch ? "application/merge-patch+json" : "application/json");
    return out;
  }
  Task<void> serve(std::size_t n, Call call, std::string token, Recorder* out) {
    http::Request request = to_request(std::move(call), token);
    co_await servers_.at(n).api->handle(std::move(request), *out);
  }
  Recorder send(std::size_t n, Call call, std::string token = "admin") {
    Recorder out;
    run(serve(n, std::move(call), std::move(token), &out));
    return out;
  }
  int status(std::size_t n, std::string method, std::string target, std::string body = "",
             std::string token = "admin") {
    return send(n, call(std::move(method), std::move(target), std::move(body)), std::move(token))
        .status;
  }

  // Brings every server that is connected up to date.
  void replicate() {
    for (std::size_t n = 0; n < kCount; ++n) {
      if (!log(n).cut) log(n).catch_up();
    }
    settle();
  }
  void settle() {
    do {
      io.restart();
    } while (io.poll_one() != 0);
  }
  void run(Task<void> task) {
    bool done = false;
    asio::co_spawn(io, std::move(task), [&](std::exception_ptr error) {
      if (error) std::rethrow_exception(error);
      done = true;
    });
    while (!done) step();
  }

  asio::io_context io;
  VirtualClock clock;
  SeededRandom random;
  metrics::Registry metrics;
  BlockingPool blocking{0};
  Env env;
  std::shared_ptr<store::testing::SharedState> shared;
  apiserver::ServiceAccountTokens tokens;
  TaskGroup tasks{io.get_executor()};

 private:
  // Runs a handler. If there is none, delivers records to the servers in random order until one has
  // work to do, or else advances time.
  void step() {
    const std::size_t first = random.below(kCount);
    for (std::size_t i = 0; i <= kCount; ++i) {
      io.restart();
      if (io.poll_one() != 0) return;
      const std::size_t n = (first + i) % kCount;
      if (shared->servers.contains(int(n) + 1) && !log(n).cut) log(n).catch_up();
    }
    clock.advance_to_next();
  }

  Task<void> start(std::size_t n, Extend extend) {
    Server& server = servers_.at(n);
    auto log = std::make_unique<store::testing::SharedLog>(shared, int(n) + 1);
    log->lagging = n > 0;
    const store::StoreOptions store_options;
    auto opened = co_await store::Store::open(env, std::move(log), store_options);
    server.store = std::move(opened.value());
    registry::Options options;
    options.tokens = &tokens;
    server.registry = std::make_unique<registry::Registry>(env, *server.store, options);
    const auto started = co_await server.registry->start(tasks);
    started.value();
    apiserver::Options o;
    o.static_tokens.push_back({"admin", {"admin", "", {"system:masters"}, {}}});
    o.static_tokens.push_back({"jane", {"jane", "", {"developers"}, {}}});
    if (extend) extend(*server.registry, o);
    server.api =
        std::make_unique<apiserver::ApiServer>(env, *server.registry, &tokens, std::move(o));
  }

  struct Server {
    std::unique_ptr<store::Store> store;
    std::unique_ptr<registry::Registry> registry;
    std::unique_ptr<apiserver::ApiServer> api;
  };
  std::array<Server, kCount> servers_;
};

}  // namespace skiff::test
