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

store::Range key_of_namespace(const std::string& ns) {
  return registry::key_range({api::find_resource("", "v1", "namespaces"), "", ns, ""});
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
  store::Range key = key_of_namespace(ns);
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
  // The history of another namespace may begin later than that of this one.
  if (a.verb != "watch" && !is_recent && is_recent.error().code == Code::expired) is_recent = false;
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
  // A node resumes from a revision that it has seen. If no server has that, the state has gone back
  // in time, and the node would miss all changes until the revision is reached again.
  const bool is_lost = revision > registry_.store().revision() &&
                       std::ranges::count(c->user->groups, "system:nodes") != 0;
  if (allowed && *allowed && !is_lost) co_return Result<void>();
  co_return registry::watch_expired(revision, registry_.store().revision());
}

Task<Result<store::Revision>> HistoryAccess::visible_after(const Context* c) {
  Attributes a = attributes_of(*c);
  if (a.ns.empty()) co_return store::Revision{0};
  const store::Store& store = registry_.store();
  const store::Range key = key_of_namespace(a.ns);
  Result<store::Revision> end = Error{Code::expired, ""};
  store::Revision oldest = -1;
  // Compaction can overtake the read.
  while (!end && oldest < store.compacted_in(key)) {
    oldest = store.compacted_in(key);
    end = co_await end_of_predecessors(a.ns, oldest);
  }
  if (!end) co_return end;
  if (*end == 0) {
    // The objects of an earlier namespace can outlast its own history.
    const Result<store::ItemPtr> current = store.get(key.begin);
    co_return current ? std::min(oldest, (*current)->created - 1) : oldest;
  }
  a.ns.clear();
  const Authorization everywhere = co_await authorizer_.authorize(c->user.get(), &a);
  co_return everywhere.allowed() ? 0 : *end;
}

}  // namespace skiff::apiserver
