// Registries on one loop under virtual time. A test that constructs a Fixture runs four times: on
// one server and on a lagging follower of three, each without and with a webhook that allows
// everything.
#pragma once

#include <boost/asio/io_context.hpp>
#include <catch2/catch_test_macros.hpp>
#include <catch2/generators/catch_generators.hpp>
#include <memory>
#include <string>

#include "skiff/controlplane/registry/admission.hpp"
#include "skiff/controlplane/registry/direct_client.hpp"
#include "unit/storage/store/fixture_shared.hpp"

namespace skiff::test {

using api::Value;
using client::ObjectPtr;

inline Value parse(std::string_view json) { return api::parse_json(json).value(); }

struct Webhook final : registry::Admission, registry::AdmissionPlugin {
  explicit Webhook(Clock& clock_) : clock(clock_) {}

  Task<Result<void>> authorize(const registry::User*, std::string_view, const registry::Target*,
                               const registry::ListOptions*) override {
    co_return Result<void>();
  }
  Task<std::shared_ptr<void>> acquire_seat(const registry::User*, std::string_view,
                                           const registry::Target*, std::size_t) override {
    co_return nullptr;
  }
  std::vector<registry::PluginEntry> plugins() override {
    return {{registry::Plugin::extensions, {std::shared_ptr<void>(), this}}};
  }
  Task<Result<std::vector<Value>>> convert(api::ResourcePtr, std::vector<Value> docs) override {
    co_return docs;
  }
  bool needs_preparation(const registry::Registry::Write&,
                         const registry::WriteContext& context) override {
    return pauses_deletions && context.finishes_deletion;
  }
  Task<Result<void>> prepare(const registry::Registry::Write*, registry::WriteContext*) override {
    co_await clock.sleep_for(1min);
    co_return Result<void>();
  }
  bool has_hooks(registry::Operation, const registry::Target&) override { return enabled || slow; }
  Task<Result<void>> mutate_async(const registry::AdmissionRequest*,
                                  registry::ReinvocationState*) override {
    co_await yield();
    co_return Result<void>();
  }
  Task<Result<void>> validate_async(const registry::AdmissionRequest*) override {
    if (slow) ++slow_calls;
    co_await (slow ? clock.sleep_for(1s) : yield());
    co_return Result<void>();
  }

  Clock& clock;
  bool enabled = false;
  bool slow = false;  // enables it, and makes validation take a second
  int slow_calls = 0;
  bool pauses_deletions = false;  // for a minute between their two steps
};

class Fixture {
 public:
  explicit Fixture(const registry::Options& options = {})
      : env{io.get_executor(), &clock, &random, &metrics, &blocking} {
    const auto [count, hooked] =
        GENERATE(table<int, bool>({{1, false}, {1, true}, {3, false}, {3, true}}));
    setup_.emplace(Catch::MessageBuilder("INFO", CATCH_INTERNAL_LINEINFO, Catch::ResultWas::Info)
                   << "servers: " << count << ", webhook: " << hooked);
    webhook.enabled = hooked;
    for (int n = 1; n <= count; ++n) {
      add_server(count == 1 ? store::make_memory_log()
                            : std::make_unique<store::testing::SharedLog>(log_, n),
                 options);
    }
    set_lagging(true);
  }
  ~Fixture() {
    group.cancel();
    run(group.join());
    for (const Member& server : servers_) run(server.store->close()).value();
  }

  template <class T>
  T run(Task<T> task) {
    std::optional<T> out;
    asio::co_spawn(io, std::move(task), [&](std::exception_ptr error, T value) {
      if (error) std::rethrow_exception(error);
      out.emplace(std::move(value));
    });
    while (!out) step();
    return std::move(*out);
  }
  void run(Task<void> task) {
    bool done = false;
    asio::co_spawn(io, std::move(task), [&](std::exception_ptr error) {
      if (error) std::rethrow_exception(error);
      done = true;
    });
    while (!done) step();
  }
  void step() {
    if (!run_handler()) clock.advance_to_next();
  }
  void settle() {
    while (run_handler()) {
    }
  }
  // Lagging followers receive records only when no task can run.
  void set_lagging(bool lagging) {
    for (const auto& [number, log] : log_->servers) {
      log->catch_up();
      log->lagging = lagging;
    }
  }
  // The servers in turn; 0 is the leader.
  registry::DirectClient& client_of(std::size_t n) { return *servers_[n % servers_.size()].client; }

  // Creates the objects concurrently, on all servers.
  std::vector<Result<ObjectPtr>> create_all(const client::Ref& ref,
                                            const std::vector<Value>& objects) {
    std::vector<Result<ObjectPtr>> results;
    for (std::size_t i = 0; i < objects.size(); ++i) {
      asio::co_spawn(io, client_of(i).create(ref, objects[i], {}),
                     [&](const std::exception_ptr&, Result<ObjectPtr> result) {
                       results.push_back(std::move(result));
                     });
    }
    while (results.size() < objects.size()) step();
    return results;
  }

  Result<ObjectPtr> create(const client::Ref& ref, std::string_view json) {
    return run(client->create(ref, parse(json), {}));
  }
  Result<ObjectPtr> get(const client::Ref& ref) { return run(client->get(ref)); }

  asio::io_context io;
  VirtualClock clock;
  SeededRandom random{3};
  metrics::Registry metrics;
  BlockingPool blocking{0};
  Env env;
  TaskGroup group{io.get_executor()};
  Webhook webhook{clock};
  // Of the last server.
  store::Store* store = nullptr;
  registry::Registry* registry = nullptr;
  registry::DirectClient* client = nullptr;

 private:
  struct Member {
    std::unique_ptr<store::Store> store;
    std::unique_ptr<registry::Registry> registry;
    std::unique_ptr<registry::DirectClient> client;
  };

  void add_server(std::unique_ptr<store::Log> log, const registry::Options& options) {
    Member& server = servers_.emplace_back();
    server.store = run(store::Store::open(env, std::move(log), {})).value();
    store = server.store.get();
    server.registry = std::make_unique<registry::Registry>(env, *store, options);
    registry = server.registry.get();
    run(registry->start(group)).value();
    registry->set_admission(&webhook);
    server.client =
        std::make_unique<registry::DirectClient>(*registry, registry::master_user("test"));
    client = server.client.get();
  }
  bool run_handler() {
    io.restart();
    if (io.poll_one() != 0) return true;
    for (const auto& [number, log] : log_->servers) log->catch_up();
    io.restart();
    return io.poll_one() != 0;
  }

  std::optional<Catch::ScopedMessage> setup_;
  std::shared_ptr<store::testing::SharedState> log_ =
      std::make_shared<store::testing::SharedState>(io.get_executor());
  std::vector<Member> servers_;
};

}  // namespace skiff::test
