#include "skiff/features/diagnostics/workloads.hpp"

#include <fmt/format.h>

#include <map>

#include "ingress_backends.hpp"
#include "pull_progress.hpp"
#include "relevant_jobs.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/views/apps.hpp"
#include "skiff/api/views/batch.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/api/wellknown/local_path.hpp"
#include "skiff/api/wellknown/pull_failure.hpp"
#include "skiff/api/wellknown/subordinate_ids.hpp"
#include "skiff/lib/base/seconds.hpp"
#include "skiff/program/cmdutil/connection.hpp"
#include "skiff/program/cmdutil/quoting.hpp"

namespace skiff::diagnostics {
namespace {

using api::Value;
namespace corev1 = api::corev1;

// A pod may take this long to start, to become ready or to stop before that counts as a problem.
constexpr std::chrono::seconds kTransitionTime = 30s;
// A container that has crashed counts as broken until it has run for this long.
constexpr std::chrono::seconds kRecoveryTime = 2min;

struct Symptom {
  std::string reason;
  std::string text;  // follows the object's name
  std::string advice;
  std::optional<CrashLog> crash = {};
};

// A pull error repeats the image's name and URL several times before it gives the cause.
std::string pull_failure_cause(const std::string& message) {
  std::size_t start = 0;
  for (const char* repeated : {"reference \"", "://"}) {
    const std::size_t end = message.find(": ", message.rfind(repeated));
    if (end != std::string::npos) start = std::max(start, end + 2);
  }
  return message.substr(start);
}

std::string pull_advice(corev1::ContainerStatus c, const std::string& image) {
  constexpr std::string_view kGuide = "; see docs/guides/images-and-private-registries.md";
  const auto waiting = c.state().waiting();
  const char* separator = image.starts_with('-') ? " -- " : " ";
  const std::string load =
      "skiff image load" + (image.empty() ? "" : separator + cmdutil::shell_word(image));
  if (waiting.reason() == "InvalidImageName") return "correct the image name";
  if (waiting.reason() == "ErrImageNeverPull") {
    return "change imagePullPolicy from Never, or put the image on the node: " + load;
  }
  switch (wellknown::noted_pull_failure(waiting.message())) {
    case wellknown::PullFailure::already_present:
      return "to use the node's copy, set imagePullPolicy: IfNotPresent; a missing tag or :latest "
             "makes Always the default";
    case wellknown::PullFailure::untrusted_registry:
      return fmt::format(
          "trust the registry's CA or that of a company's proxy: in the system's store or "
          "SSL_CERT_FILE, or with a client certificate in registries.yaml{}",
          kGuide);
    case wellknown::PullFailure::access_denied:
      // Registries also deny access to repositories that do not exist.
      return "add credentials to the pod's imagePullSecrets (in a local cluster, docker login is "
             "enough), correct the image name or, for a local build: " +
             load;
    case wellknown::PullFailure::registry_unavailable:
      return fmt::format(
          "check the registry's name, and the DNS and proxy of the node, or of a local cluster's "
          "host; a registry "
          "without TLS needs an entry in registries.yaml{}",
          kGuide);
    case wellknown::PullFailure::rate_limited:
      return fmt::format("wait, log in with imagePullSecrets, or use a mirror{}", kGuide);
    case wellknown::PullFailure::disk_full:
      return "free disk space on the node, for example with: skiff image prune";
    case wellknown::PullFailure::node_failure:
      return "run skiff check on the node, and read its log";
    case wellknown::PullFailure::unusable_content:
      return "push the image again, and check that no proxy or login page answers for the registry";
    case wellknown::PullFailure::other:
      break;
  }
  // containerd has the same wording.
  if (std::string_view(waiting.message()).contains("no match for platform"))
    return "use an image that is built for the node's architecture";
  return "correct the image name or, for a local build: " + load;
}

class Diagnosis {
 public:
  explicit Diagnosis(const Workloads& workloads) : workloads_(workloads) {
    for (const auto event : corev1::EventList(workloads_.events).items()) {
      const Value*& latest = warnings_[event.involved_object().uid()];
      if (latest == nullptr || corev1::Event(*latest).last_timestamp() <= event.last_timestamp()) {
        latest = &event.json();
      }
      if (event.message().starts_with("Liveness probe") ||
          event.message().starts_with("Startup probe")) {
        failed_probes_.emplace(event.involved_object().uid(), event);
      }
    }
  }

  std::vector<WorkloadProblem> run(FailedJobPods job_pods) {
    check_pods(job_pods);
    check_controllers();
    for (const auto claim : corev1::PersistentVolumeClaimList(workloads_.claims).items()) {
      const auto missing = api::find_condition(claim.status(), wellknown::local_path::kDataMissing);
      if (missing.is_set()) {
        add("", "persistentvolumeclaims", "pvc", claim.metadata(),
            {wellknown::local_path::kDataMissing, "has no data: " + missing.message(),
             "put the directory back, or create it to start with an empty volume"});
      }
      const auto& phase = claim.status().phase();
      const corev1::Event event = warning_of(claim.metadata());
      // Admission and the volume controller give a claim the default class, if there is one.
      if (phase == "Pending" && !event.is_set() && !claim.spec().has_storage_class_name() &&
          claim.spec().volume_name().empty()) {
        add("", "persistentvolumeclaims", "pvc", claim.metadata(),
            {phase, "has no volume: there is no default StorageClass",
             "make a class the default; a deleted local-path returns when the server restarts"});
      }
      if (phase != "Lost" && (phase != "Pending" || !event.is_set())) continue;
      add("", "persistentvolumeclaims", "pvc", claim.metadata(),
          {phase, "has no volume: " + (phase == "Lost" ? "it was deleted" : event.message())});
    }
    return std::move(problems_);
  }

 private:
  bool older_than(const std::string& time, std::chrono::seconds age) const {
    const auto parsed = parse_clamped_time(time);
    return parsed && workloads_.now - *parsed > age;
  }

  corev1::Event warning_of(api::metav1::ObjectMeta object) const {
    static const Value none;
    const auto found = warnings_.find(object.uid());
    return corev1::Event(found == warnings_.end() ? none : *found->second);
  }

  // The message of a liveness or startup probe that has failed since `time`, or "".
  std::string failed_probe(corev1::Pod pod, const std::string& container,
                           const std::string& time) const {
    const auto [first, last] = failed_probes_.equal_range(pod.metadata().uid());
    for (auto it = first; it != last; ++it) {
      const corev1::Event event = it->second;
      const bool same = event.involved_object().field_path().ends_with("{" + container + "}");
      if (same && event.last_timestamp() >= time) return event.message();
    }
    return "";
  }

  static std::string kubectl_arguments(api::metav1::ObjectMeta object) {
    return "-n " + cmdutil::shell_word(object.namespace_()) + " " +
           cmdutil::shell_word(object.name());
  }

  void add(const char* group, const char* resource, const std::string& kind,
           api::metav1::ObjectMeta object, Symptom symptom) {
    if (symptom.advice.empty()) {
      symptom.advice = "skiff kubectl describe " + kind + " " + kubectl_arguments(object);
    }
    problems_.push_back({group, resource, object.namespace_(), object.name(), symptom.reason,
                         cmdutil::one_line(kind + " " + object.namespace_() + "/" + object.name() +
                                           " " + symptom.text),
                         cmdutil::one_line(symptom.advice), std::move(symptom.crash)});
  }

  std::optional<Symptom> check_container(corev1::Pod pod, corev1::ContainerStatus c,
                                         bool init) const {
    const auto waiting = c.state().waiting();
    const auto& reason = waiting.reason();
    const bool terminated = c.state().has_terminated();
    const auto exit = terminated ? c.state().terminated() : c.last_state().terminated();
    // A container that ended with its node, as in `skiff stop` or a reboot, did not crash.
    if (exit.reason() == "ContainerStatusUnknown" && reason.empty() &&
        pod.status().phase() != "Failed") {
      return {};
    }
    const bool restarted = c.state().has_running() && exit.exit_code() != 0 &&
                           !older_than(c.state().running().started_at(), kRecoveryTime) &&
                           (c.restart_count() > 1 || exit.reason() == "OOMKilled");
    if (reason == "CrashLoopBackOff" || (terminated && exit.exit_code() != 0) || restarted) {
      const std::string container = (init ? "init container " : "container ") + c.name();
      if (exit.reason() == "OOMKilled") {
        return Symptom{"OOMKilled", "ran out of memory: " + container + " was OOMKilled",
                       "raise its memory limit; skiff kubectl describe pod " +
                           kubectl_arguments(pod.metadata()) + " shows the current one"};
      }
      const bool loops = !terminated || c.restart_count() > 0;
      std::string text = loops ? "is in CrashLoopBackOff" : "failed";
      if (exit.is_set())
        text += fmt::format(": {} exited with code {}", container, exit.exit_code());
      if (exit.reason() == "StartError") return Symptom{"StartError", text + ": " + exit.message()};
      // A container that fails by itself also fails its probes, but not with these exit codes.
      const bool stopped = exit.exit_code() == 0 || exit.exit_code() > 128;
      const std::string probe = stopped ? failed_probe(pod, c.name(), exit.started_at()) : "";
      if (!probe.empty()) text += " after: " + probe;
      return Symptom{loops ? "CrashLoopBackOff" : "Error", text,
                     fmt::format("skiff kubectl logs {}{}{}", restarted ? "-p " : "",
                                 kubectl_arguments(pod.metadata()),
                                 c.name().empty() ? "" : " -c " + cmdutil::shell_word(c.name())),
                     CrashLog{pod.key(), c.name(), restarted}};
    }
    if (reason == "ErrImagePull" || reason == "ImagePullBackOff" || reason == "ErrImageNeverPull" ||
        reason == "InvalidImageName") {
      // After a change of the image, the status still names the one that ran.
      const auto containers = init ? pod.spec().init_containers() : pod.spec().containers();
      const auto spec = containers.find_if([&](auto one) { return one.name() == c.name(); });
      const std::string wanted = spec.is_set() ? spec.image() : c.image();
      const std::string image = wanted.empty() ? "" : " " + wanted;
      return Symptom{
          "ImagePullBackOff",
          "failed to pull its image" + image + ": " + pull_failure_cause(waiting.message()),
          pull_advice(c, wanted)};
    }
    if (reason.empty() || reason == "ContainerCreating" || reason == "PodInitializing") return {};
    return Symptom{reason, "failed to start: " + reason + ": " + waiting.message()};
  }

  std::optional<Symptom> check_pod(corev1::Pod pod) const {
    const auto status = pod.status();
    const corev1::Event event = warning_of(pod.metadata());
    const std::string cause = event.is_set() ? ": " + event.message() : "";
    if (pod.metadata().has_deletion_timestamp()) {
      if (!older_than(pod.metadata().deletion_timestamp(), kTransitionTime)) return {};
      return Symptom{"Terminating", "is still terminating after its grace period"};
    }
    if (status.phase() == "Succeeded") return {};
    if (status.phase() == "Failed" && !status.reason().empty()) {
      return Symptom{status.reason(), "failed: " + status.reason() + ": " + status.message()};
    }
    for (const auto c : status.init_container_statuses()) {
      if (auto found = check_container(pod, c, true)) return found;
    }
    for (const auto c : status.container_statuses()) {
      if (auto found = check_container(pod, c, false)) return found;
    }
    const auto scheduled = api::find_condition(status, "PodScheduled");
    if (scheduled.reason() == "Unschedulable" || scheduled.reason() == "SchedulerError") {
      const auto& message = scheduled.message();
      return Symptom{"Unschedulable",
                     "is unschedulable: " + message.substr(0, message.find(" preemption: ")),
                     "skiff why " + kubectl_arguments(pod.metadata())};
    }
    if (api::is_ready(pod)) return {};
    const bool late = older_than(pod.metadata().creation_timestamp(), kTransitionTime);
    if (status.phase() == "Pending") {
      const bool blocked =
          event.reason() == "NetworkNotReady" ||
          (event.reason().starts_with("Failed") && event.reason() != "FailedScheduling");
      if (blocked) return Symptom{event.reason(), "cannot start" + cause};
      if (const auto pull = workloads_.pulls.find(pod.uid()); pull != workloads_.pulls.end())
        return Symptom{"Pulling", pull->second, "wait for the pull to finish"};
      if (late) return Symptom{"Pending", "has not started yet"};
    } else if (late || event.reason() == "Unhealthy") {
      return Symptom{"NotReady", "is running but not ready" + cause};
    }
    return {};
  }

  void check_pods(FailedJobPods job_pods) {
    std::map<std::string, std::pair<std::size_t, int>> groups;  // index in problems_, further pods
    for (const auto pod : corev1::PodList(workloads_.pods).items()) {
      const auto owner = pod.metadata().owner_references()[0];
      const bool failed_in_job = owner.kind() == "Job" && pod.status().phase() == "Failed";
      if (failed_in_job && job_pods == FailedJobPods::skip) continue;
      const std::optional<Symptom> symptom = check_pod(pod);
      if (!symptom) continue;
      if (owner.is_set()) {
        const auto [group, first] =
            groups.try_emplace(owner.uid() + symptom->reason, problems_.size(), 0);
        group->second.second += first ? 0 : 1;
        if (!first) continue;
      }
      add("", "pods", "pod", pod.metadata(), *symptom);
    }
    for (const auto& [key, group] : groups) {
      if (group.second == 0) continue;
      problems_[group.first].what +=
          fmt::format(" (and {} more of the same workload)", group.second);
    }
  }

  void check_controllers() {
    for (const auto set : api::appsv1::ReplicaSetList(workloads_.replica_sets).items()) {
      if (!api::is_condition_true(set, "ReplicaFailure")) continue;
      const auto failure = api::find_condition(set.status(), "ReplicaFailure");
      const auto owner = set.metadata().owner_references()[0];
      const std::string of = owner.is_set() ? "of " + owner.kind() + " " + owner.name() + " " : "";
      add("apps", "replicasets", "replicaset", set.metadata(),
          {failure.reason(), of + "cannot create or delete pods: " + failure.message()});
    }
    const auto check_creation = [&](const char* group, const char* resource, const char* kind,
                                    api::metav1::ObjectMeta object, bool lacks_pods) {
      const corev1::Event event = warning_of(object);
      if (!lacks_pods || event.reason() != "FailedCreate") return;
      add(group, resource, kind, object,
          {"FailedCreate", "cannot create pods: " + event.message()});
    };
    for (const auto set : api::appsv1::StatefulSetList(workloads_.stateful_sets).items()) {
      check_creation("apps", "statefulsets", "statefulset", set.metadata(),
                     set.status().replicas() < set.spec().replicas());
    }
    for (const auto set : api::appsv1::DaemonSetList(workloads_.daemon_sets).items()) {
      const auto status = set.status();
      check_creation("apps", "daemonsets", "daemonset", set.metadata(),
                     status.current_number_scheduled() < status.desired_number_scheduled() ||
                         status.observed_generation() < set.metadata().generation());
    }
    for (const auto job : api::batchv1::JobList(workloads_.jobs).items()) {
      if (api::is_condition_true(job, "Failed")) {
        const auto failed = api::find_condition(job.status(), "Failed");
        add("batch", "jobs", "job", job.metadata(),
            {failed.reason(), "failed: " + failed.message(),
             "skiff kubectl logs -n " + cmdutil::shell_word(job.metadata().namespace_()) + " " +
                 cmdutil::shell_word("job/" + job.metadata().name())});
      } else {
        check_creation("batch", "jobs", "job", job.metadata(),
                       job.status().active() == 0 && !api::is_condition_true(job, "Complete"));
      }
    }
  }

  const Workloads& workloads_;
  std::map<std::string, const Value*> warnings_;  // the latest warning Event by object UID
  std::multimap<std::string, corev1::Event> failed_probes_;  // Events by pod UID
  std::vector<WorkloadProblem> problems_;
};

// With one user ID, the kernel answers "Invalid argument" to a change of the user or of an owner.
std::optional<WorkloadProblem> single_user_hint(const std::vector<WorkloadProblem>& problems,
                                                const Workloads& workloads, const Value& nodes) {
  const auto restricted = [](corev1::Node node) {
    return node.labels()[wellknown::kSubordinateIds] == "false";
  };
  if (!corev1::NodeList(nodes).items().find_if(restricted).is_set()) return {};
  for (const WorkloadProblem& p : problems) {
    if (p.resource != "pods" || p.reason == "ImagePullBackOff" || p.reason == "OOMKilled") continue;
    const auto pod = corev1::PodList(workloads.pods).items().find_if([&](corev1::Pod one) {
      return one.name() == p.name && one.ns() == p.ns;
    });
    const auto node = corev1::NodeList(nodes).items().find_if(
        [&](corev1::Node one) { return one.name() == pod.spec().node_name(); });
    if (!restricted(node)) continue;
    return WorkloadProblem{
        "",
        "nodes",
        "",
        node.name(),
        "Node",
        cmdutil::one_line(fmt::format("node {} has no subordinate IDs (uidmap), so a container "
                                      "fails if it changes its user or the owner of a file",
                                      node.name())),
        "skiff check names the remedy; then run skiff stop and skiff up"};
  }
  return {};
}

std::string unknown_state(const char* resource, const Error& error) {
  return fmt::format("the state of {} is unknown: {}", resource, error.message);
}

// Adds the Gateway API's objects, if it is installed, and the EndpointSlices.
Task<void> read_routing(client::HttpClient* client, std::string scope, std::string query,
                        Workloads* out) {
  const auto note_failure = [out](const char* resource, const Error& error) {
    if (error.code == Code::forbidden) {
      out->forbidden.emplace_back(resource);
    } else if (error.code != Code::not_found) {
      out->unreadable.push_back(unknown_state(resource, error));
    }
  };
  for (const char* resource : {"gateways", "httproutes", "grpcroutes", "tlsroutes"}) {
    const std::string url = fmt::format("/apis/{}/v1{}{}{}", kGatewayGroup, scope, resource, query);
    const Result<Value> list = co_await cmdutil::get_json(client, url);
    if (!list) {
      note_failure(resource, list.error());
      continue;
    }
    Value& into = std::string_view(resource) == "gateways" ? out->gateways : out->routes;
    for (const auto item : api::metav1::PartialObjectMetadataList(*list).items()) {
      api::edit<api::metav1::PartialObjectMetadataList>(into).items().add(item);
    }
  }
  if (entry_points(*out).empty()) co_return;
  Result<Value> slices = co_await cmdutil::get_json(
      client, fmt::format("/apis/discovery.k8s.io/v1{}endpointslices{}", scope, query));
  if (slices) out->endpoint_slices = std::move(*slices);
  if (!slices) note_failure("endpointslices", slices.error());
}

}  // namespace

Task<Result<Workloads>> read_workloads(Env env, client::HttpClient* client, std::string ns,
                                       std::int64_t revision) {
  struct Source {
    const char* prefix;
    const char* resource;
    Value Workloads::*list;
  };
  static constexpr Source kSources[] = {
      {"/api/v1", "pods", &Workloads::pods},
      {"/api/v1", "events", &Workloads::events},
      {"/api/v1", "persistentvolumeclaims", &Workloads::claims},
      {"/api/v1", "services", &Workloads::services},
      {"/apis/networking.k8s.io/v1", "ingresses", &Workloads::ingresses},
      {"/apis/apps/v1", "replicasets", &Workloads::replica_sets},
      {"/apis/apps/v1", "statefulsets", &Workloads::stateful_sets},
      {"/apis/apps/v1", "daemonsets", &Workloads::daemon_sets},
      {"/apis/batch/v1", "jobs", &Workloads::jobs}};
  Workloads out;
  // An earlier revision has no Events, and no time from which ages could be computed.
  if (revision == 0) out.now = env.clock->wall();
  const std::string scope = ns.empty() ? "/" : "/namespaces/" + http::percent_encode(ns) + "/";
  const std::string at_revision =
      revision == 0 ? "" : fmt::format("?resourceVersion={}&resourceVersionMatch=Exact", revision);
  for (const Source& source : kSources) {
    const bool events = source.list == &Workloads::events;
    if (events && revision != 0) continue;
    std::string url = source.prefix + scope + source.resource;
    if (events) url += "?fieldSelector=type%3DWarning";
    const bool jobs = source.list == &Workloads::jobs;
    if (!jobs) url += at_revision;
    Task<Result<Value>> request = jobs ? read_relevant_jobs(client, url, revision, &out.pods)
                                       : cmdutil::get_json(client, url);
    Result<Value> list = co_await std::move(request);
    if (!list && source.list == &Workloads::pods) co_return list.error();
    if (list) {
      out.*source.list = std::move(*list);
      if (source.list == &Workloads::pods && revision == 0)
        out.pulls = co_await read_pull_progress(env, client, &out.pods);
    } else {
      out.unreadable.push_back(unknown_state(source.resource, list.error()));
    }
  }
  co_await read_routing(client, scope, at_revision, &out);
  co_return out;
}

std::vector<WorkloadProblem> diagnose(const Workloads& workloads, const Value& nodes,
                                      FailedJobPods job_pods) {
  std::vector<WorkloadProblem> problems = Diagnosis(workloads).run(job_pods);
  if (auto hint = single_user_hint(problems, workloads, nodes))
    problems.push_back(std::move(*hint));
  std::ranges::move(broken_entry_points(workloads), std::back_inserter(problems));
  return problems;
}

}  // namespace skiff::diagnostics
