#include "skiff/program/server/preview.hpp"

#include <map>

#include "builtins.hpp"
#include "leader.hpp"
#include "served_api.hpp"
#include "skiff/controlplane/apiserver/apiserver.hpp"

namespace skiff::server {
namespace {

constexpr Duration kPreviewDuration = 1min;

// Keeps controllers that undo each other's writes from running forever: virtual time passes only
// while all of them wait.
store::Revision max_preview_writes(std::size_t objects) {
  return static_cast<store::Revision>(100'000 + 10 * objects);
}

Task<Result<void>> run_control_plane(Env env, store::Store* store, const Preview* preview) {
  const daemon::NodeOptions& node = preview->options.node;
  controllers::Options controllers = preview->options.controllers;
  for (const auto& feature : node.features) {
    SKIFF_CO_CHECK(feature->add_controllers(node, controllers.additional));
  }
  registry::Options settings = registry_options_of(node);
  SKIFF_CO_TRY(settings.admission, preview->options.access.read_admission());
  registry::Registry registry(env, *store, std::move(settings));
  TaskGroup tasks(env.executor);
  const Result<void> started = co_await registry.start(tasks);

  apiserver::Options api_options;
  api_options.isolated = true;
  apiserver::ApiServer api(env, registry, nullptr, std::move(api_options));
  membership::Identity identity;
  identity.published_ca_pem = preview->ca_pem;
  StrandPool strands(env, 0);
  Leader leader(env, strands, registry, api, node, scheduler::Options(), std::move(controllers),
                identity, nullptr, {.addons = false, .reaches_cluster = false});
  registry::DirectClient client(registry, registry::master_user("system:builtin-addons"));
  const auto controller = preview->make_controller(env, registry);
  if (started) {
    api.start(tasks);
    leader.start();
    tasks.spawn("built-in add-ons", sync_builtins(env, &client, &node));
    controller->start(tasks);
    co_await env.clock->sleep_for(kPreviewDuration);
    co_await leader.stop();
  }
  co_await tasks.cancel_and_join();
  co_return started;
}

Result<std::vector<StateChange>> changes_since(const std::vector<store::Record>& records,
                                               const store::Store& store) {
  SKIFF_TRY(const store::Page now, store.range({}));
  std::map<std::string_view, StateChange> keys;
  for (const store::Record& record : records) keys[record.item->key].before = record.item;
  for (const store::ItemPtr& item : now.items) keys[item->key].after = item;
  std::vector<StateChange> out;
  for (const auto& [key, change] : keys) {
    if (key.starts_with("/skiff/")) continue;  // not an API object
    if (change.before && change.after && change.before->modified == change.after->modified)
      continue;
    out.push_back(change);
  }
  return out;
}

Task<Result<std::vector<StateChange>>> run_preview(Env env, const Preview* preview,
                                                   std::unique_ptr<store::Store>* store) {
  std::unique_ptr<store::Log> log = store::make_memory_log();
  store::Recovered at;
  at.revision = at.compacted = at.resumable = preview->records.back().item->modified;
  SKIFF_CO_CHECK(co_await log->replace(at, preview->records));
  const store::StoreOptions options;
  SKIFF_CO_TRY(*store, co_await store::Store::open(env, std::move(log), options));
  const Result<void> ran = co_await run_control_plane(env, store->get(), preview);
  Result<std::vector<StateChange>> changes = changes_since(preview->records, **store);
  const std::unique_ptr<store::Store> finished = std::move(*store);
  SKIFF_CO_CHECK(co_await finished->close());
  if (!ran) co_return ran.error();
  co_return changes;
}

}  // namespace

Result<std::vector<StateChange>> preview_start(const Preview& preview) {
  VirtualClock clock(RealClock().wall());
  SystemRandom random;
  metrics::Registry metrics;
  BlockingPool blocking(0);
  asio::io_context io(1);
  const Env env{io.get_executor(), &clock, &random, &metrics, &blocking};
  std::unique_ptr<store::Store> store;
  std::optional<Result<std::vector<StateChange>>> changes;
  const auto run = [&]() -> Task<void> { changes = co_await run_preview(env, &preview, &store); };
  asio::co_spawn(io, run(), [](const std::exception_ptr& error) {
    if (error) std::rethrow_exception(error);
  });
  const store::Revision limit =
      preview.records.back().item->modified + max_preview_writes(preview.records.size());
  bool exceeded = false;
  while (!changes) {
    exceeded = exceeded || (store && store->revision() > limit);
    io.restart();
    if (io.poll_one() == 0 || exceeded) clock.advance_to_next();
  }
  if (exceeded) return unavailable("the controllers did not stop writing");
  return std::move(*changes);
}

}  // namespace skiff::server
