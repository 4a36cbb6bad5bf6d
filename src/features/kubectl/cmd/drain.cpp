// kubectl drain: cordons a node and evicts its pods.

#include "skiff/api/editors/policy.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/lib/base/print.hpp"
#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

using api::ObjectPtr;

bool has_local_storage(api::corev1::Pod pod) {
  return std::ranges::any_of(pod.spec().volumes(), &api::corev1::Volume::has_empty_dir);
}

struct PodSelection {
  std::vector<ObjectPtr> to_evict;
  std::vector<std::string> ignored;                          // "ns/name", managed by DaemonSets
  std::map<std::string, std::vector<std::string>> blocking;  // the same, by reason
};

// Applies kubectl's drain filters to the pods of a node.
PodSelection select_pods(const std::vector<ObjectPtr>& pods, const Options& options) {
  PodSelection out;
  const auto block = [&](const char* reason, const ObjectPtr& pod) {
    out.blocking[reason].push_back(pod->key().to_string());
  };
  for (const ObjectPtr& pod : pods) {
    if (pod->annotations().has("kubernetes.io/config.mirror")) continue;
    const api::corev1::Pod view(pod->root());
    const auto owner = api::controller_of(view);
    const bool finished = api::is_pod_terminal(view);
    if (owner.kind() == "DaemonSet" && !finished) {
      if (options.ignore_daemonsets) {
        out.ignored.push_back(pod->key().to_string());
      } else {
        block("cannot delete DaemonSet-managed Pods (use --ignore-daemonsets to ignore)", pod);
      }
      continue;
    }
    if (!owner.is_set() && !finished && !options.force) {
      block("cannot delete Pods that declare no controller (use --force to override)", pod);
    } else if (has_local_storage(view) && !finished && !options.delete_emptydir_data) {
      block("cannot delete Pods with local storage (use --delete-emptydir-data to override)", pod);
    } else {
      out.to_evict.push_back(pod);
    }
  }
  return out;
}

Task<Result<void>> evict(Session* s, ObjectPtr pod, TimePoint deadline) {
  constexpr Duration kEvictionRetryDelay = 5s;
  const client::Ref ref = client::resources::kPods.at(pod->ns(), pod->name());
  print_out("evicting pod {}/{}\n", pod->ns(), pod->name());
  for (;;) {
    api::Document<api::policyv1::Eviction> eviction;
    const auto edit = eviction.edit();
    edit.metadata().set_name(pod->name()).set_namespace(pod->ns());
    if (s->request.grace_period >= 0) {
      edit.delete_options().set_grace_period_seconds(s->request.grace_period);
    }
    const auto result = co_await s->client.create(ref.sub("eviction"), eviction.json());
    if (result || result.error().code == Code::not_found) break;
    if (result.error().code != Code::too_many_requests) co_return result.error();
    print_err("error when evicting pods/\"{}\" -n \"{}\" (will retry after 5s): {}\n", pod->name(),
              pod->ns(), result.error().message);
    if (s->env.clock->now() + kEvictionRetryDelay > deadline)
      co_return bad_request("drain did not complete within the timeout");
    co_await s->env.clock->sleep_for(kEvictionRetryDelay);
  }
  for (;;) {
    const auto current = co_await s->client.get(ref);
    if (!current && current.error().code == Code::not_found) break;
    if (current && (*current)->uid() != pod->uid()) break;
    if (s->env.clock->now() > deadline)
      co_return bad_request("drain did not complete within the timeout");
    co_await s->env.clock->sleep_for(100ms);
  }
  print_out("pod/{} evicted\n", pod->name());
  co_return Result<void>();
}

Task<Result<void>> drain_node(Session* s, std::string node, TimePoint deadline) {
  client::ListOptions options = api::select_by_node(node);
  options.label_selector = s->request.options.pod_selector;
  SKIFF_CO_TRY(const auto pods, co_await s->client.list(client::resources::kPods, options));
  const PodSelection selection = select_pods(pods.items, s->request.options);
  if (!selection.blocking.empty()) {
    std::string cause;
    for (const auto& [reason, pod_names] : selection.blocking) {
      cause += (cause.empty() ? "" : ", ") + reason + ": " + join(pod_names, ", ");
    }
    co_return bad_request("unable to drain node \"" + node + "\" due to error: " + cause);
  }
  if (!selection.ignored.empty()) {
    print_err("Warning: ignoring DaemonSet-managed Pods: {}\n", join(selection.ignored, ", "));
  }
  if (s->request.dry_run != DryRun::none) {
    for (const ObjectPtr& pod : selection.to_evict) {
      print_out("evicting pod {}/{}{}\n", pod->ns(), pod->name(), dry_run_suffix(s->request));
    }
    co_return Result<void>();
  }
  TaskGroup group(s->env.executor);
  Result<void> outcome;
  for (const ObjectPtr& pod : selection.to_evict) {
    auto evict_and_record = [](Session* session, ObjectPtr p, TimePoint end_time,
                               Result<void>* out) -> Task<void> {
      const Result<void> result = co_await evict(session, p, end_time);
      if (!result) *out = result;
    };
    group.spawn("evict", evict_and_record(s, pod, deadline, &outcome));
  }
  co_await group.join();
  co_return outcome;
}

}  // namespace

Task<Result<int>> run_drain(Session* s) {
  const TimePoint deadline = s->deadline();
  SKIFF_CO_CHECK(co_await run_cordon(s));
  SKIFF_CO_TRY(const auto nodes, co_await find_nodes(s));
  for (const Target& node : nodes) {
    SKIFF_CO_CHECK(co_await drain_node(s, node.ref.name, deadline));
    print_result(*s, *node.resource, node.object->root(), "drained");
  }
  co_return 0;
}

}  // namespace skiff::kubectl
