// The namespace controller: deletes the contents of a terminating namespace, then finalizes it.
#include "controller.hpp"
#include "custom_resources.hpp"
#include "pod_tally.hpp"
#include "skiff/api/views/apiregistration.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/text.hpp"
#include "writes.hpp"

namespace skiff::controllers {
namespace {

using NamespacePtr = Ptr<corev1::Namespace>;

constexpr std::string_view kFinalizer = "kubernetes";
constexpr std::int64_t kPageSize = 500;
// As upstream. `kubectl delete -f` of a manifest that starts with its Namespace goes on to delete
// the contents, and fails if they are already gone.
constexpr Duration kContentDeletionDelay = 5s;
// Backoff for content held by finalizers or grace periods. Each check lists all remaining objects,
// so only the deletion of the last pod causes an earlier one.
constexpr Backoff kRecheckBackoff(500ms, 30s);

// The objects that remain in a terminating namespace.
struct RemainingContent {
  std::map<std::string, std::int64_t> instances;   // "pods." -> how many
  std::map<std::string, std::int64_t> finalizers;  // finalizer -> how many objects have it
  std::vector<std::string> failures;      // one for each resource that could not be deleted
  std::vector<std::string> undiscovered;  // one message for each API whose discovery failed
  bool empty() const { return instances.empty() && failures.empty() && undiscovered.empty(); }
};

// "pods. has 2 resource instances, configmaps. has 1 resource instances"
std::string join_counts(const std::map<std::string, std::int64_t>& counts, std::string_view word) {
  std::vector<std::string> parts;
  for (const auto& [name, count] : counts)
    parts.push_back(fmt::format("{} {} {} resource instances", name, word, count));
  return join(parts, ", ");
}

Document<corev1::NamespaceStatus> namespace_status(corev1::Namespace ns,
                                                   const RemainingContent& remaining,
                                                   WallTime now) {
  Document status(ns.status());
  status.edit().set_phase("Terminating");
  using Cause = std::pair<std::string_view, std::string>;  // a reason and a message
  const auto report = [&](std::string_view type, bool fine, const Cause& good, const Cause& bad) {
    const Cause& cause = fine ? good : bad;
    set_condition(status.edit(), {type, fine ? "False" : "True", cause.first, cause.second}, now);
  };
  report("NamespaceDeletionDiscoveryFailure", remaining.undiscovered.empty(),
         {"ResourcesDiscovered", "All resources successfully discovered"},
         {"DiscoveryFailed",
          fmt::format("Discovery failed for some groups, {} failing: unable to retrieve the "
                      "complete list of server APIs: {}",
                      remaining.undiscovered.size(), join(remaining.undiscovered, ", "))});
  report("NamespaceDeletionGroupVersionParsingFailure", true,
         {"ParsedGroupVersions", "All legacy kube types successfully parsed"}, {});
  report("NamespaceDeletionContentFailure", remaining.failures.empty(),
         {"ContentDeleted", "All content successfully deleted, may be waiting on finalization"},
         {"ContentDeletionFailed",
          fmt::format("Failed to delete all resource types, {} remaining: {}",
                      remaining.failures.size(), join(remaining.failures, ", "))});
  report("NamespaceContentRemaining", remaining.instances.empty(),
         {"ContentRemoved", "All content successfully removed"},
         {"SomeResourcesRemain",
          "Some resources are remaining: " + join_counts(remaining.instances, "has")});
  report("NamespaceFinalizersRemaining", remaining.finalizers.empty(),
         {"ContentHasNoFinalizers", "All content-preserving finalizers finished"},
         {"SomeFinalizersRemain", "Some content in the namespace has finalizers remaining: " +
                                      join_counts(remaining.finalizers, "in")});
  return status;
}

bool needs_finalizing(corev1::Namespace ns) {
  return ns.deleting() && !ns.spec().finalizers().empty();
}

class NamespaceController final : public LoopController {
 public:
  NamespaceController(Context context, ReadApi read_api)
      : LoopController(context, "namespace"), read_api_(std::move(read_api)) {
    reconciles<corev1::Namespace>([](auto previous, auto current) {
      const bool own_update = previous.deleting() && previous.status() != current.status();
      return needs_finalizing(current) && !own_update;
    });
    on_delete(namespaces_, [this](corev1::Namespace ns) {
      recheck_delays_.erase(ns.name());
      start_times_.erase(ns.name());
    });
    on_delete(pods_, [this](corev1::Pod pod) {
      const NamespacePtr ns = namespaces_.get("", pod.ns());
      if (!ns || !ns->deleting()) return;
      const auto other = pods_.untyped().all().lower_bound({ns->name(), ""});
      if (other != pods_.untyped().all().end() && other->first.ns == ns->name()) return;
      recheck_delays_.erase(ns->name());
      enqueue(ns->key());
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override;

 private:
  Task<Result<RemainingContent>> delete_all_content(std::string ns);
  Task<Result<void>> delete_content(Ref ref, RemainingContent* remaining);
  Task<Result<void>> count_remaining(Ref ref, RemainingContent* remaining);
  Task<Result<void>> delete_objects(const Ref& ref, const std::vector<ObjectPtr>& items);
  Task<Result<void>> finalize(NamespacePtr ns);

  CachedResource<corev1::Namespace> namespaces_ = resource<corev1::Namespace>();
  CachedResource<corev1::Pod> pods_ = resource<corev1::Pod>();
  CachedResource<Crd> definitions_ = resource<Crd>();
  CachedResource<api::apiregistrationv1::APIService> api_services_ =
      resource<api::apiregistrationv1::APIService>();
  ReadApi read_api_;
  metrics::Counter& examined_ = examined_objects(context_.env, "namespace");
  std::map<std::string, Backoff> recheck_delays_;
  std::map<std::string, TimePoint> start_times_;  // of deleting the content
};

Task<Result<Outcome>> NamespaceController::reconcile(NamespacedName key) {
  Outcome outcome;
  NamespacePtr ns = namespaces_.get(key);
  if (!needs_finalizing(*ns)) {
    recheck_delays_.erase(key.name);  // it may have been deleted during a reconcile
    co_return outcome;
  }
  const TimePoint current = context_.env.clock->now();
  const TimePoint start =
      start_times_.try_emplace(ns->name(), current + kContentDeletionDelay).first->second;
  if (current < start) {
    outcome.requeue_after = start - current;
    co_return outcome;
  }
  SKIFF_CO_TRY(const RemainingContent remaining, co_await delete_all_content(ns->name()));
  auto status = namespace_status(*ns, remaining, now());
  if (*status != ns->status()) {
    Document next(*ns);
    next.edit().set_status(std::move(status));
    SKIFF_CO_TRY(ns, co_await namespaces_.update(std::move(next), &outcome, "status"));
  }
  if (remaining.empty()) {
    SKIFF_CO_CHECK(co_await finalize(ns));
    outcome.removed(namespaces_.untyped(), *ns.object());
    co_return outcome;
  }
  outcome.requeue_after =
      recheck_delays_.try_emplace(ns->name(), kRecheckBackoff).first->second.next();
  co_return outcome;
}

// Pods are deleted first (KEP-5080), so that the resources they depend on outlive them.
Task<Result<RemainingContent>> NamespaceController::delete_all_content(std::string ns) {
  RemainingContent remaining;
  std::vector<CustomResource> contents = deletable_built_in_resources();
  std::ranges::stable_partition(contents, [](const CustomResource& r) { return r.kind == "Pod"; });
  for (const auto definition : definitions_.all()) {
    if (const auto custom = custom_resource(*definition)) contents.push_back(*custom);
  }
  const auto services = api_services_.list();
  for (const auto& service : services) {
    const auto spec = service->spec();
    if (!read_api_ || !spec.has_service()) continue;
    const auto found = co_await discover_deletable(read_api_, spec.group(), spec.version(), "list");
    if (found) {
      contents.insert(contents.end(), found->begin(), found->end());
    } else {
      remaining.undiscovered.push_back(fmt::format("{0}/{1}: stale GroupVersion discovery: {0}/{1}",
                                                   spec.group(), spec.version()));
    }
  }
  for (const CustomResource& content : contents) {
    if (!content.namespaced) continue;
    const bool is_pods = &content == &contents.front();
    const Result<void> done = co_await delete_content(content.ref.in(ns), &remaining);
    // A CRD and all its objects may be deleted at any time.
    if (!done && done.error().code != Code::not_found) {
      remaining.failures.push_back(done.error().message);
      log::warn("controllers", "failed to delete namespace content",
                {{"namespace", ns}, {"resource", content.ref.resource}, {"error", done.error()}});
    }
    if (is_pods && (!done || !remaining.instances.empty())) break;
  }
  std::ranges::sort(remaining.failures);
  co_return remaining;
}

// Deletes everything, then counts what is still there.
Task<Result<void>> NamespaceController::delete_content(Ref ref, RemainingContent* remaining) {
  client::ListOptions options;
  options.limit = kPageSize;
  bool any = false;
  Result<void> deleted;  // one object that is refused does not keep the others
  do {
    SKIFF_CO_TRY(client::List page, co_await context_.client->list(ref, options));
    any = any || !page.items.empty();
    options.continue_token = std::move(page.continue_token);
    examined_.add(page.items.size());
    const Result<void> result = co_await delete_objects(ref, page.items);
    if (deleted) deleted = result;
  } while (!options.continue_token.empty());
  if (any) SKIFF_CO_CHECK(co_await count_remaining(std::move(ref), remaining));
  co_return deleted;
}

Task<Result<void>> NamespaceController::count_remaining(Ref ref, RemainingContent* remaining) {
  client::ListOptions options;
  options.limit = kPageSize;
  do {
    SKIFF_CO_TRY(client::List page, co_await context_.client->list(ref, options));
    options.continue_token = std::move(page.continue_token);
    for (const ObjectPtr& object : page.items) {
      ++remaining->instances[ref.resource + "." + ref.group];
      for (const auto& finalizer : api::object_meta(object->root()).finalizers()) {
        ++remaining->finalizers[finalizer];
      }
    }
    examined_.add(page.items.size());
  } while (!options.continue_token.empty());
  co_return Result<void>{};
}

Task<Result<void>> NamespaceController::delete_objects(const Ref& ref,
                                                       const std::vector<ObjectPtr>& items) {
  std::vector<Write> writes;
  for (const ObjectPtr& object : items) {
    const api::ObjectView item(object->root());
    // Deleting it again ends a wait for dependents, which may be in a cycle or outside.
    const bool waits = item.has_finalizer("foregroundDeletion") || item.has_finalizer("orphan");
    if (item.deleting() && !waits) continue;
    writes.push_back(delete_write(ref, item));
    writes.back().delete_options.propagation_policy = "Background";
  }
  return write_all(context_.client, std::move(writes));
}

Task<Result<void>> NamespaceController::finalize(NamespacePtr ns) {
  if (!ns->spec().finalizers().contains(kFinalizer)) co_return Result<void>{};
  Document next(*ns);
  // The list stays even if it becomes empty.
  next.edit().spec().finalizers().reset();
  for (const auto& finalizer : ns->spec().finalizers()) {
    if (finalizer != kFinalizer) next.edit().spec().finalizers().add(finalizer);
  }
  co_return ignore_error(Code::not_found,
                         co_await namespaces_.uncached().update(std::move(next), "finalize"));
}

}  // namespace

std::unique_ptr<Controller> make_namespace(Context context, const Options& options) {
  return std::make_unique<NamespaceController>(context, options.read_api);
}

}  // namespace skiff::controllers
