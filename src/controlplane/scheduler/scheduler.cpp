// The scheduler's event handlers and main loop (upstream: kube-scheduler).
#include "skiff/controlplane/scheduler/scheduler.hpp"

#include "plugins/args.hpp"
#include "plugins/plugins.hpp"
#include "scheduler_impl.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/pod_resources.hpp"
#include "skiff/api/wellknown/reserved_ports.hpp"
#include "skiff/lib/base/activity.hpp"
#include "skiff/lib/base/contain.hpp"

namespace skiff::scheduler {
namespace {

using client::TypedInformer;

constexpr Duration kMaxTimeSlice = std::chrono::milliseconds(5);  // between yields of the strand
constexpr const char* kPodsByResourceClaim = "scheduler: pods by ResourceClaim";

// Returns the events of a Node update that may make pods schedulable. Ignores heartbeats.
ClusterEvents events_of(corev1::Node old, corev1::Node now) {
  ClusterEvents out = 0;
  if (old.labels() != now.labels() ||
      old.status().declared_features() != now.status().declared_features())
    out |= cluster_event::node_labels;
  if (old.spec().taints() != now.spec().taints() ||
      old.spec().unschedulable() != now.spec().unschedulable()) {
    out |= cluster_event::node_taints;
  }
  if (old.status().allocatable() != now.status().allocatable())
    out |= cluster_event::node_allocatable;
  if (wellknown::reserved_ports(old.json()) != wellknown::reserved_ports(now.json()))
    out |= cluster_event::node_allocatable;
  return out;
}

bool is_assigned(const Ptr<corev1::Pod>& pod) { return !pod->spec().node_name().empty(); }

// The node on which the pod holds resources, or "".
std::string_view occupied_node(corev1::Pod pod) {
  if (!pod.spec().node_name().empty() || pod.deleting()) return pod.spec().node_name();
  return pod.status().nominated_node_name();
}

// Excludes extender-managed resources from the node fit check.
void ignore_extender_resources(const std::vector<ExtenderOptions>& extenders, Profile& profile) {
  for (const ExtenderOptions& extender : extenders) {
    for (const std::string& name : extender.ignored_resources) {
      plugins::NodeResourcesFitArgs::add_ignored_resource(profile.args["NodeResourcesFit"], name);
    }
  }
}

}  // namespace

Scheduler::Impl::Impl(Env env, client::Client& client, client::InformerFactory& informers,
                      Options options)
    : env_(env),
      client_(client),
      options_(std::move(options)),
      informers_(informers),
      nodes_(informers),
      pods_(informers),
      storage_(informers,
               [this](const std::string& ns, const std::string& claim) { on_pvc(ns, claim); }),
      devices_(
          env, client, informers,
          [this](const auto& old, const auto& now) { on_resource_claim(old, now); },
          [this] { on_devices_changed(); }),
      queue_(env, options_.configuration.initial_backoff, options_.configuration.max_backoff),
      algorithm_duration_(
          env.metrics->histogram("scheduler_scheduling_algorithm_duration_seconds",
                                 "Time in seconds to schedule one pod, excluding binding.",
                                 {1e-5, 1e-4, 1e-3, 1e-2, 1e-1, 1})),
      pending_(
          env.metrics->gauge("scheduler_pending_pods", "Number of pods waiting to be scheduled.")),
      time_to_schedule_(env.metrics->histogram(
          "scheduler_pod_scheduling_sli_duration_seconds",
          "Time in seconds from a pod's first scheduling attempt until it is bound.",
          {1e-3, 1e-2, 1e-1, 1, 10, 100, 1000})),
      scheduled_(make_attempt_metrics("scheduled")),
      unschedulable_(make_attempt_metrics("unschedulable")),
      failed_(make_attempt_metrics("error")) {
  for (const ExtenderOptions& extender : options_.configuration.extenders) {
    extenders_.push_back(std::make_unique<Extender>(env, extender));
  }
  options_.plugins.try_emplace("DynamicResources", [this](const api::Value& args) {
    return plugins::make_dynamic_resources(args, devices_);
  });
  for (Profile profile : options_.configuration.profiles) {
    ignore_extender_resources(options_.configuration.extenders, profile);
    profile_states_.push_back(std::make_unique<ProfileState>(ProfileState{
        profile.scheduler_name, Framework::make(profile, &storage_, options_.plugins).value(),
        std::make_unique<client::EventRecorder>(env, client, profile.scheduler_name)}));
    profile_states_.back()->cycles =
        std::make_unique<CycleCache>(profile_states_.back()->framework, snapshot_);
  }
  if (!profile_states_.empty())
    queue_.sort_by(profile_states_.front()->framework.queue_sort_plugin());
  add_handlers();
}

void Scheduler::Impl::add_handlers() {
  nodes_.add_handler([this](const auto& old, const auto& now) { on_node(old, now); });
  TypedInformer<corev1::Namespace>(informers_)
      .add_handler([this](const auto& old, const auto& now) { on_namespace(old, now); });
  TypedInformer<api::policyv1::PodDisruptionBudget>(informers_)
      .add_handler([this](const auto& old, const auto& now) {
        if (now) {
          budgets_.insert_or_assign(now->key(), DisruptionBudget::from(*now));
        } else {
          budgets_.erase(old->key());
        }
      });
  TypedInformer<corev1::Service>(informers_).add_handler([this](const auto& old, const auto& now) {
    if (now) {
      snapshot_.set_service(now->key(), now->spec().selector().json());
    } else {
      snapshot_.remove_service(old->key());
    }
  });
  pods_.add_index(kPodsByResourceClaim, [](corev1::Pod pod) {
    std::vector<std::string> keys;
    for (const std::string& claim : Devices::claim_names(pod))
      keys.push_back(pod.ns() + "/" + claim);
    return keys;
  });
  pods_.add_handler([this](const auto& old, const auto& now) {
    on_pod(old, now);
    pending_.set(static_cast<double>(queue_.size()));
  });
}

Scheduler::Impl::AttemptMetrics Scheduler::Impl::make_attempt_metrics(const std::string& result) {
  return {env_.metrics->counter("scheduler_schedule_attempts_total",
                                "Scheduling attempts, by result.", {"result"}, {result}),
          env_.metrics->histogram("scheduler_scheduling_attempt_duration_seconds",
                                  "Duration of a scheduling attempt in seconds, including binding.",
                                  {1e-4, 1e-3, 1e-2, 1e-1, 1, 10}, {"result"}, {result})};
}

void Scheduler::Impl::count_failure(AttemptMetrics& result, const std::string& uid) {
  result.count.add();
  if (const auto elapsed = queue_.elapsed(uid)) {
    result.duration.observe(std::chrono::duration<double>(elapsed->attempt).count());
  }
}

// Either the response to the binding or the informer's update can come first.
void Scheduler::Impl::observe_scheduled(const std::string& uid) {
  const auto elapsed = queue_.elapsed(uid);
  if (!elapsed) return;
  scheduled_.duration.observe(std::chrono::duration<double>(elapsed->attempt).count());
  time_to_schedule_.observe(std::chrono::duration<double>(elapsed->total).count());
}

void Scheduler::Impl::on_node(const Ptr<corev1::Node>& old, const Ptr<corev1::Node>& now) {
  if (!now) {
    snapshot_.remove_node(old->name());
    queue_.move_to_active_or_backoff(cluster_event::node_deleted);
    return;
  }
  const ClusterEvents events = old ? events_of(*old, *now) : cluster_event::node_added;
  if (events == 0 && old->status().images() == now->status().images()) return;
  snapshot_.set_node(*now);
  if (events != 0) queue_.move_to_active_or_backoff(events);
}

void Scheduler::Impl::on_namespace(const Ptr<corev1::Namespace>& old,
                                   const Ptr<corev1::Namespace>& now) {
  if (!now) {
    snapshot_.remove_namespace(old->name());
    return;
  }
  snapshot_.set_namespace(now->name(), now->labels().json());
  if (!old || old->labels() != now->labels())
    queue_.move_to_active_or_backoff(cluster_event::namespaces);
}

// An empty `claim` means that any PVC may have become usable.
void Scheduler::Impl::on_pvc(const std::string& ns, const std::string& claim) {
  if (!claim.empty()) return queue_.move_pvc_users(ns, claim);
  queue_.move_to_active_or_backoff(cluster_event::storage,
                                   [](const PodInfo& pod) { return !pod.pvc_names.empty(); });
}

void Scheduler::Impl::on_devices_changed() {
  std::set<std::string, std::less<>> resources;
  for (const auto& [resource, device_class] : devices_.extended_resources())
    resources.insert(resource);
  snapshot_.set_dra_resources(std::move(resources));
  queue_.move_to_active_or_backoff(cluster_event::devices);
}

void Scheduler::Impl::on_resource_claim(const Ptr<resourcev1::ResourceClaim>& old,
                                        const Ptr<resourcev1::ResourceClaim>& now) {
  const std::string claim = (now ? now : old)->key().to_string();
  const std::vector<Ptr<corev1::Pod>> users = pods_.by_index(kPodsByResourceClaim, claim);
  for (const auto& pod : users) {
    // PreEnqueue may have rejected the pod because this claim did not exist.
    if (!old && !is_assigned(pod) && devices_.missing_claim_reason(*pod).empty()) on_pod(pod, pod);
  }
  const bool freed = old->status().has_allocation() && !now->status().has_allocation();
  queue_.move_to_active_or_backoff(cluster_event::devices, [&](const PodInfo& pod) {
    return freed ||
           std::ranges::any_of(users, [&](const auto& user) { return user->uid() == pod.uid; });
  });
}

ProfileState* Scheduler::Impl::profile_state_of(const std::string& scheduler_name) {
  const auto at = std::ranges::find(profile_states_, scheduler_name,
                                    [](const auto& state) { return state->name; });
  return at != profile_states_.end() ? at->get() : nullptr;
}

PodInfoPtr& Scheduler::Impl::last_sibling_of(corev1::Pod pod) {
  const std::hash<std::string_view> hash;
  const std::size_t siblings = hash(pod.ns()) * 31 + hash(pod.metadata().generate_name());
  return last_siblings_[siblings % last_siblings_.size()];
}

void Scheduler::Impl::on_pod(const Ptr<corev1::Pod>& old, const Ptr<corev1::Pod>& now) {
  if (!occupied_node(*old).empty() && occupied_node(*old) != occupied_node(*now))
    queue_.move_to_active_or_backoff(cluster_event::pod_deleted);
  if (!now) {
    queue_.remove(old->uid());
    release_node(old->uid());
    snapshot_.remove_pod(old->uid());
    snapshot_.unmark_victim(old->uid());
    if (PodInfoPtr& last = last_sibling_of(*old); last && last->uid == old->uid()) last = nullptr;
    return;
  }
  PodInfoPtr pod = std::make_shared<const PodInfo>(now, last_sibling_of(*now).get());
  last_sibling_of(*now) = pod;
  const bool pending = pod->node_name.empty() && !pod->terminal && !pod->deleting;
  if (pending && profile_state_of(pod->scheduler_name) != nullptr)
    return on_pending(old, std::move(pod));
  if (!pod->node_name.empty()) {
    observe_scheduled(pod->uid);
  } else if (ProfileState* profile = profile_state_of(pod->scheduler_name);
             profile != nullptr && pod->deleting && !old->deleting() &&
             !now->metadata().finalizers().empty()) {
    profile->events->event(*now, "Warning", "FailedScheduling",
                           "skip schedule deleting pod: " + pod->key.to_string());
  }
  queue_.remove(pod->uid);
  const bool was_assigned = is_assigned(old);
  const bool ended = pod->terminal && (!old || !api::is_pod_terminal(*old));
  // A pod that shrinks frees its resources only once its status reports the new size.
  const bool resized =
      was_assigned && (old->spec() != now->spec() ||
                       api::pod_requests(old->json()) != api::pod_requests(now->json()));
  const bool added_or_relabeled =
      !was_assigned || old->labels() != now->labels() || old->deleting() != now->deleting();
  if (snapshot_.assumed_node_of(pod->uid) != pod->node_name) release_node(pod->uid);
  snapshot_.set_pod(std::move(pod));
  if (ended || resized) {
    queue_.move_to_active_or_backoff(cluster_event::pod_deleted);
  } else if (added_or_relabeled) {
    queue_.move_to_active_or_backoff(cluster_event::pod_added);
  }
}

void Scheduler::Impl::on_pending(const Ptr<corev1::Pod>& old, PodInfoPtr pod) {
  // The pod is already bound, and this update is older than its binding.
  if (snapshot_.is_assumed_pod(pod->uid) && !queue_.contains(pod->uid)) return;
  if (!pod->nominated_node.empty() && !snapshot_.is_assumed_pod(pod->uid)) {
    snapshot_.add_nominated_pod(pod, pod->nominated_node);
  } else if (!old->status().nominated_node_name().empty()) {
    snapshot_.delete_nominated_pod(pod->uid);
  }
  if (profile_state_of(pod->scheduler_name)->framework.run_pre_enqueue_plugins(*pod).is_success())
    queue_.add_or_update(std::move(pod));
}

void Scheduler::Impl::start(TaskGroup& group) {
  tasks_ = &group;
  for (const auto& profile : profile_states_) profile->events->start(group);
  group.spawn("scheduler", run());
}

Task<void> Scheduler::Impl::run() {
  co_await informers_.wait_synced();
  TimePoint slice_start = env_.clock->now();  // spans batches, which do not have to suspend
  for (;;) {
    co_await queue_.wait();
    const std::vector<PodInfoPtr> pods = queue_.pop(options_.max_batch);
    Batch batch;
    for (const PodInfoPtr& pod : pods) {
      if (env_.clock->now() - slice_start > kMaxTimeSlice) {
        co_await yield();
        slice_start = env_.clock->now();
      }
      if (!queue_.contains(pod->uid)) continue;  // deleted or bound concurrently
      ProfileState* profile = profile_state_of(pod->scheduler_name);
      const Activity activity("scheduling", pod->key.ns, pod->key.name, "v1/pods", pod->uid);
      if (activity.quarantined()) {
        queue_.retry_after_backoff(pod->uid);
        continue;
      }
      // Set if the pod has waited for its volumes.
      const std::string assumed_node = snapshot_.assumed_node_of(pod->uid);
      try {
        snapshot_.forget_pod(pod->uid);
        if (uses_extenders(*pod)) {
          // The earlier pods of the batch need not wait for the extender.
          Batch ready = std::exchange(batch, Batch());
          co_await write(std::move(ready));
        } else if (assumed_node.empty() && !devices_.needs_devices(*pod)) {
          handle_result(*profile, pod, schedule_pod(*profile, pod, env_.random->next()), batch);
          continue;
        }
        auto result = co_await schedule_suspending(profile, pod);
        if (!queue_.contains(pod->uid)) {
          // It was deleted or bound meanwhile.
        } else if (result) {
          handle_result(*profile, pod, std::move(*result), batch);
        } else {
          fail(*pod, result.error(), batch);
        }
      } catch (...) {
        const Error error = contain_exception(env_, "scheduler", pod->key.to_string());
        profile->cycles->cluster_changed();  // a cached cycle may be partly updated
        fail(*pod, error, batch);
      }
      devices_.end_attempt();
      if (!assumed_node.empty() && snapshot_.assumed_node_of(pod->uid) != assumed_node)
        queue_.move_to_active_or_backoff(cluster_event::pod_deleted);
    }
    co_await write(std::move(batch));
  }
}

Result<Explanation> Scheduler::Impl::explain(const api::NamespacedName& key) {
  const Ptr<corev1::Pod> object = pods_.get(key);
  if (!object) {
    return Error{Code::not_found, "pods \"" + key.name + "\" not found in namespace " + key.ns};
  }
  Explanation out;
  out.scheduler = object->spec().scheduler_name();
  out.node = object->spec().node_name();
  const ProfileState* profile = profile_state_of(out.scheduler);
  if (profile == nullptr) {
    return Error{Code::not_found, "the pod uses another scheduler, " + out.scheduler};
  }
  // Evaluate the pod as if it were unscheduled.
  api::Document<corev1::Pod> unscheduled(*object);
  unscheduled.edit().spec().clear_node_name();
  const PodInfo pod(Ptr<corev1::Pod>(api::Object::make(std::move(unscheduled).release())));
  const std::string assumed = snapshot_.assumed_node_of(pod.uid);
  snapshot_.remove_pod(pod.uid);
  out.gated_reason = profile->framework.run_pre_enqueue_plugins(pod).message();
  out.nodes = profile->framework.explain(pod, snapshot_);
  const auto original = std::make_shared<const PodInfo>(object);
  snapshot_.set_pod(original);
  if (!assumed.empty()) snapshot_.assume_pod(original, assumed);
  return out;
}

Scheduler::Scheduler(Env env, client::Client& client, client::InformerFactory& informers,
                     Options options)
    : impl_(std::make_unique<Impl>(env, client, informers, std::move(options))) {}

Scheduler::~Scheduler() = default;

Result<void> Scheduler::check(const Options& options) {
  std::set<std::string> queue_sort_names;
  for (const Profile& profile : options.configuration.profiles) {
    SKIFF_TRY(const Framework framework, Framework::make(profile, nullptr, options.plugins));
    queue_sort_names.emplace(framework.queue_sort_plugin() ? framework.queue_sort_plugin()->name()
                                                           : "");
  }
  if (queue_sort_names.size() > 1)
    return Error{Code::bad_request, "queueSort: must be the same in all profiles"};
  return {};
}

void Scheduler::start(TaskGroup& group) { impl_->start(group); }

Result<Explanation> Scheduler::explain(const api::NamespacedName& pod) {
  return impl_->explain(pod);
}

}  // namespace skiff::scheduler
