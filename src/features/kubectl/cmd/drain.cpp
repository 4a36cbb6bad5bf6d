// kubectl drain: cordons a node and evicts its pods.
#include <cstdio>

#include "skiff/api/editors/policy.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/helpers/views.hpp"
#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

using api::ObjectPtr;
using api::Value;

bool has_local_storage(api::corev1::Pod pod) {
  return std::ranges::any_of(pod.spec().volumes(), &api::corev1::Volume::has_empty_dir);
}

struct Choice {
  std::vector<ObjectPtr> evicted;
  std::string ignored;                         // "ns/a, ns/b": managed by DaemonSets
  std::map<std::string, std::string> refused;  // why -> which
};

// Which of a node's pods go, as kubectl's filters have it.
Choice choose(const std::vector<ObjectPtr>& pods, const Options& options) {
  Choice out;
  const auto refuse = [&](const char* reason, const ObjectPtr& pod) {
    std::string& list = out.refused[reason];
    list += (list.empty() ? "" : ", ") + pod->ns() + "/" + pod->name();
  };
  for (const ObjectPtr& pod : pods) {
    if (pod->annotations().has("kubernetes.io/config.mirror")) continue;
    const api::corev1::Pod view(pod->root());
    const auto owner = api::controller_of(view);
    const bool finished = api::is_pod_terminal(view);
    if (owner.kind() == "DaemonSet" && !finished) {
      if (options.on("ignore-daemonsets")) {
        out.ignored += (out.ignored.empty() ? "" : ", ") + pod->ns() + "/" + pod->name();
      } else {
        refuse("cannot delete DaemonSet-managed Pods (use --ignore-daemonsets to ignore)", pod);
      }
      continue;
    }
    if (!owner.is_set() && !finished && !options.on("force")) {
      refuse("cannot delete Pods that declare no controller (use --force to override)", pod);
    } else if (has_local_storage(view) && !finished && !options.on("delete-emptydir-data")) {
      refuse("cannot delete Pods with local storage (use --delete-emptydir-data to override)", pod);
    } else {
      out.evicted.push_back(pod);
    }
  }
  return out;
}

Task<Result<void>> evict(Session* s, ObjectPtr pod, TimePoint end) {
  constexpr Duration kEvictionRetryDelay = 5s;
  const client::Ref ref = client::resources::kPods.at(pod->ns(), pod->name());
  std::printf("evicting pod %s/%s\n", pod->ns().c_str(), pod->name().c_str());
  std::fflush(stdout);
  for (;;) {
    Value eviction;
    const auto edit = api::edit<api::policyv1::Eviction>(eviction);
    edit.set_api_version("policy/v1").set_kind("Eviction");
    edit.metadata().set_name(pod->name()).set_namespace(pod->ns());
    if (s->request.grace_period >= 0) {
      edit.delete_options().set_grace_period_seconds(s->request.grace_period);
    }
    const auto done = co_await s->client.create(ref.sub("eviction"), std::move(eviction));
    if (done || done.error().code == Code::not_found) break;
    if (done.error().code != Code::too_many_requests) co_return done.error();
    std::fprintf(stderr, "error when evicting pods/\"%s\" -n \"%s\" (will retry after 5s): %s\n",
                 pod->name().c_str(), pod->ns().c_str(), done.error().message.c_str());
    if (s->env.clock->now() + kEvictionRetryDelay > end)
      co_return bad_request("drain did not complete within the timeout");
    co_await s->env.clock->sleep_for(kEvictionRetryDelay);
  }
  for (;;) {
    const auto now = co_await s->client.get(ref);
    if (!now && now.error().code == Code::not_found) break;
    if (now && (*now)->uid() != pod->uid()) break;
    if (s->env.clock->now() > end)
      co_return bad_request("drain did not complete within the timeout");
    co_await s->env.clock->sleep_for(100ms);
  }
  std::printf("pod/%s evicted\n", pod->name().c_str());
  std::fflush(stdout);
  co_return Result<void>();
}

Task<Result<void>> drain_one(Session* s, std::string node, TimePoint end) {
  client::ListOptions options;
  options.field_selector = "spec.nodeName=" + node;
  options.label_selector = s->request.options.text("pod-selector");
  SKIFF_CO_TRY(const auto pods, co_await s->client.list(client::resources::kPods, options));
  const Choice choice = choose(pods.items, s->request.options);
  if (!choice.refused.empty()) {
    std::string cause;
    for (const auto& [reason, which] : choice.refused) {
      cause += (cause.empty() ? "" : ", ") + reason + ": " + which;
    }
    co_return bad_request("unable to drain node \"" + node + "\" due to error: " + cause);
  }
  if (!choice.ignored.empty()) {
    std::fprintf(stderr, "Warning: ignoring DaemonSet-managed Pods: %s\n", choice.ignored.c_str());
  }
  if (s->request.dry_run != "none") {
    for (const ObjectPtr& pod : choice.evicted) {
      std::printf("evicting pod %s/%s (%s)\n", pod->ns().c_str(), pod->name().c_str(),
                  s->request.dry_run == "server" ? "server dry run" : "dry run");
    }
    co_return Result<void>();
  }
  TaskGroup group(s->env.executor);
  Result<void> all;
  for (const ObjectPtr& pod : choice.evicted) {
    auto one = [](Session* session, ObjectPtr p, TimePoint until, Result<void>* out) -> Task<void> {
      const Result<void> done = co_await evict(session, p, until);
      if (!done) *out = done;
    };
    group.spawn("evict", one(s, pod, end, &all));
  }
  co_await group.join();
  co_return all;
}

}  // namespace

Task<Result<int>> run_drain(Session* s) {
  SKIFF_CO_TRY(const Duration limit, parse_duration(s->request.timeout));
  const TimePoint end = limit > Duration(0) ? s->env.clock->now() + limit : TimePoint::max() - 1h;
  SKIFF_CO_CHECK(co_await run_cordon(s));
  std::vector<std::string> words = {"nodes"};
  words.insert(words.end(), s->request.words.begin(), s->request.words.end());
  SKIFF_CO_TRY(const auto nodes, co_await find_targets(s, words));
  for (const Target& node : nodes) {
    SKIFF_CO_CHECK(co_await drain_one(s, node.ref.name, end));
    report(*s, *node.resource, node.object->root(), "drained");
  }
  co_return 0;
}

}  // namespace skiff::kubectl
