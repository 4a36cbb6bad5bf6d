#include "handlers/history_access.hpp"

#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/controlplane/registry/stored_items.hpp"

namespace skiff::apiserver {
namespace {

// The default of kube-apiserver's --etcd-compaction-interval.
constexpr auto kCompactionInterval = std::chrono::minutes(5);

// The permission that covers earlier versions of the objects of `read`.
Attributes history_attributes(const Attributes& read) {
  return {.verb = read.name.empty() ? "list" : "get",
          .group = read.group,
          .resource = read.resource,
          .subresource = "history",
          .ns = read.ns,
          .name = read.name};
}

}  // namespace

// Uses the times in the log, so that neither a restart nor a lack of writes affects the result.
Task<Result<bool>> HistoryAccess::changed_only_recently(store::Range range, store::Revision after) {
  SKIFF_CO_TRY(const std::vector<store::Record> first,
               co_await registry_.store().history(std::move(range), after, 0, 1));
  // After the clock was set back, an old change seems to lie in the future.
  co_return first.empty() ||
      std::chrono::abs(clock_.wall() - first.front().time) <= kCompactionInterval;
}

// If a namespace named `ns`, other than the current one, existed at or after revision `after`,
// returns a revision at which it was gone. Otherwise returns 0.
Task<Result<store::Revision>> HistoryAccess::end_of_predecessors(std::string ns,
                                                                 store::Revision after) {
  if (ns.empty()) co_return store::Revision{0};
  store::Store& store = registry_.store();
  const registry::Target target{api::find_resource("", "v1", "namespaces"), "", ns, ""};
  store::Range key = registry::key_range(target);
  const Result<store::ItemPtr> current = store.get(key.begin);
  const store::Revision end = current ? (*current)->created - 1 : store.revision();
  if (end <= after) co_return store::Revision{0};
  SKIFF_CO_TRY(const std::vector<store::Record> changes,
               co_await store.history(std::move(key), after, end, 1));
  co_return changes.empty() ? 0 : end;
}

Task<Result<bool>> HistoryAccess::allows(const Context* c, store::Revision revision) {
  if (revision > registry_.store().revision()) {
    // It may be in the past for the other servers.
    SKIFF_CO_CHECK(co_await registry_.catch_up());
  }
  if (revision >= registry_.store().revision()) co_return true;
  Attributes a = attributes_of(*c);
  Result<bool> is_recent = co_await changed_only_recently(store::Range(), revision);
  if (a.verb == "watch" && !(is_recent && *is_recent)) {
    // Like upstream's watch cache, resume from any age if the collection has been idle.
    is_recent = co_await changed_only_recently(registry::key_range(target_of(*c)), revision);
  }
  SKIFF_CO_TRY(const bool recent, std::move(is_recent));
  SKIFF_CO_TRY(const store::Revision predecessors_end,
               co_await end_of_predecessors(a.ns, revision));
  if (recent && predecessors_end == 0) co_return true;
  if (predecessors_end != 0) a.ns.clear();
  if (recent) {
    const Authorization everywhere = co_await authorizer_.authorize(c->user.get(), &a);
    if (everywhere.allowed()) co_return true;
  }
  a = history_attributes(a);
  const Authorization history = co_await authorizer_.authorize(c->user.get(), &a);
  co_return history.allowed();
}

Task<Result<void>> HistoryAccess::check_read(const Context* c, store::Revision revision,
                                             const registry::ListOptions* options) {
  const Result<bool> allowed = co_await allows(c, revision);
  if (!allowed && allowed.error().code != Code::expired) co_return allowed.error();
  if (allowed && *allowed) co_return Result<void>();
  co_return registry::read_expired(*options);
}

Task<Result<void>> HistoryAccess::check_watch(const Context* c, store::Revision revision) {
  const Result<bool> allowed = co_await allows(c, revision);
  if (!allowed && allowed.error().code != Code::expired) co_return allowed.error();
  if (allowed && *allowed) co_return Result<void>();
  co_return registry::watch_expired(revision, registry_.store().revision());
}

Task<Result<store::Revision>> HistoryAccess::visible_after(const Context* c) {
  Attributes a = attributes_of(*c);
  Result<store::Revision> end = Error{Code::expired, ""};
  // Compaction can overtake the read.
  for (store::Revision oldest = -1; !end && oldest < registry_.store().compacted();) {
    oldest = registry_.store().compacted();
    end = co_await end_of_predecessors(a.ns, oldest);
  }
  if (!end || *end == 0) co_return end;
  a.ns.clear();
  const Authorization everywhere = co_await authorizer_.authorize(c->user.get(), &a);
  co_return everywhere.allowed() ? 0 : *end;
}

}  // namespace skiff::apiserver
