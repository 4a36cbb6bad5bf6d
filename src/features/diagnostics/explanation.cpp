#include "explanation.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <set>

#include "ingress_backends.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/api/views/apps.hpp"
#include "skiff/api/views/batch.hpp"
#include "skiff/api/views/common.hpp"
#include "skiff/api/views/policy.hpp"
#include "skiff/api/wellknown/component_labels.hpp"
#include "skiff/api/wellknown/forwarded_ports.hpp"
#include "skiff/features/ingress/views/gateway.hpp"
#include "skiff/features/kubectl/session.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/quoting.hpp"

namespace skiff::diagnostics {
namespace {

namespace corev1 = api::corev1;
using api::Value;

// Types of conditions that are True in a healthy object, and types that are not. Operators choose
// their own, but mostly follow the API conventions.
constexpr std::string_view kHealthyConditions[] = {
    "Ready",       "Available",     "Healthy",  "Synced",     "Established", "NamesAccepted",
    "AbleToScale", "ScalingActive", "Accepted", "Programmed", "ResolvedRefs"};
constexpr std::string_view kUnhealthyConditions[] = {"Failed",
                                                     "Denied",
                                                     "Degraded",
                                                     "Stalled",
                                                     "Error",
                                                     "NamespaceContentRemaining",
                                                     "NamespaceFinalizersRemaining",
                                                     "NamespaceDeletionContentFailure",
                                                     "NamespaceDeletionDiscoveryFailure"};

// Collects what the status of one object lacks.
class StatusCheck {
 public:
  StatusCheck(const api::Resource& resource, const Value& object, std::vector<Health::Warning>& out)
      : resource_(resource), object_(object), out_(out) {}

  void check(const Workloads& related) {
    const api::Resource& r = resource_;
    if (api::ObjectView(object_).deleting()) check_deletion();
    if (r.is("", "pods")) return check_pod_phase(corev1::Pod(object_));
    if (r.is("", "services")) return check_service(corev1::Service(object_), related);
    if (r.is("", "persistentvolumeclaims"))
      return check_claim(corev1::PersistentVolumeClaim(object_));
    if (r.is("", "persistentvolumes")) return check_volume(corev1::PersistentVolume(object_));
    if (r.is("apps", "deployments")) return check_deployment(api::appsv1::Deployment(object_));
    if (r.is("apps", "statefulsets")) return check_replicas(api::appsv1::StatefulSet(object_));
    if (r.is("apps", "replicasets")) return check_replicas(api::appsv1::ReplicaSet(object_));
    if (r.is("", "replicationcontrollers"))
      return check_replicas(corev1::ReplicationController(object_));
    if (r.is("apps", "daemonsets")) {
      const auto status = api::appsv1::DaemonSet(object_).status();
      return check_count(status.number_ready(), status.desired_number_scheduled(), "ready");
    }
    if (r.is("policy", "poddisruptionbudgets")) {
      const auto status = api::policyv1::PodDisruptionBudget(object_).status();
      return check_count(status.current_healthy(), status.desired_healthy(), "healthy");
    }
    if (r.is("batch", "jobs")) return check_suspension(api::batchv1::Job(object_));
    if (r.is("batch", "cronjobs")) return check_suspension(api::batchv1::CronJob(object_));
    if (r.is("", "nodes")) return;  // machine_warnings() has the rules
    check_webhooks(related);
    // The kind is not known here. The Gateway API has conditions for each parent and listener.
    const auto status = api::commonv1::Object(object_).status();
    check_conditions(status.conditions());
    for (const auto parent : api::gatewayv1::RouteStatus(status.json()).parents()) {
      check_conditions(parent.conditions());
    }
    for (const auto listener : api::gatewayv1::GatewayStatus(status.json()).listeners()) {
      check_conditions(listener.conditions());
    }
  }

 private:
  // The object as an argument of kubectl.
  std::string argument() const {
    const api::ObjectView object(object_);
    return (object.ns().empty() ? "" : "-n " + cmdutil::shell_word(object.ns()) + " ") +
           cmdutil::shell_word(kubectl::display_name(resource_, object.name()));
  }

  void add(const std::string& text, const std::string& advice = "") {
    const api::ObjectView object(object_);
    const std::string name = object.ns().empty() ? object.name() : object.key().to_string();
    out_.push_back(
        {cmdutil::one_line(lower(resource_.kind) + " " + name + " " + text),
         cmdutil::one_line(advice.empty() ? "skiff kubectl describe " + argument() : advice)});
  }

  void check_deletion() {
    const auto finalizers = api::to_vector(api::object_meta(object_).finalizers());
    if (finalizers.empty()) return add("is being deleted");
    const std::string text =
        "is being deleted, and waits for the finalizers " + join(finalizers, ", ");
    // Removing one of Kubernetes' own would skip a protection or the deletion of dependents.
    const bool built_in = std::ranges::any_of(finalizers, [](const std::string& name) {
      return name.find("kubernetes.io/") != std::string::npos ||
             name.find('/') == std::string::npos;
    });
    if (built_in) return add(text);
    add(text, "if their controller is gone, skip its cleanup: skiff kubectl patch " + argument() +
                  R"( --type=merge -p '{"metadata":{"finalizers":null}}')");
  }

  void check_pod_phase(corev1::Pod pod) {
    const auto& phase = pod.status().phase();
    if (api::is_ready(pod) || phase == "Succeeded") return;
    add(phase == "Failed" ? "has failed" : "is not ready");
  }

  void check_count(std::int64_t actual, std::int64_t desired, const char* state) {
    if (actual < desired) add(fmt::format("has {} of {} pods {}", actual, desired, state));
  }

  template <class T>
  void check_replicas(T set) {
    check_count(set.status().ready_replicas(), set.spec().replicas(), "ready");
  }

  void check_deployment(api::appsv1::Deployment deployment) {
    check_replicas(deployment);
    const auto status = deployment.status();
    if (deployment.spec().paused()) {
      add("is paused", "skiff kubectl rollout resume " + argument());
    } else if (status.updated_replicas() < status.replicas()) {
      add(fmt::format("has not finished its rollout: {} of {} pods are up to date",
                      status.updated_replicas(), status.replicas()),
          "to return to the previous version: skiff kubectl rollout undo " + argument());
    }
  }

  template <class T>
  void check_suspension(T job) {
    if (!job.spec().suspend()) return;
    add("is suspended",
        "skiff kubectl patch " + argument() + R"( --type=merge -p '{"spec":{"suspend":false}}')");
  }

  void check_claim(corev1::PersistentVolumeClaim claim) {
    if (claim.status().phase() != "Bound") add("is not bound to a volume");
  }

  void check_volume(corev1::PersistentVolume volume) {
    if (volume.status().phase() == "Failed") add("has failed: " + volume.status().message());
    if (volume.status().phase() == "Released") add("is released: its claim was deleted");
  }

  void check_service(corev1::Service service, const Workloads& related) {
    const auto spec = service.spec();
    if (spec.type() == corev1::ServiceType::kLoadBalancer &&
        service.status().load_balancer().ingress().empty()) {
      add("has no external address");
    }
    const auto selector = api::LabelSelector::from_map(spec.selector().json());
    if (selector.empty() || spec.type() == corev1::ServiceType::kExternalName) return;
    std::vector<corev1::Pod> pods;
    for (const auto pod : corev1::PodList(related.pods).items()) {
      if (selects_pod(service, pod) && !api::is_pod_terminal(pod)) pods.push_back(pod);
    }
    if (pods.empty()) {
      // The built-in DNS server is its endpoint.
      if (service.ns() == "kube-system" && spec.selector().json() == wellknown::dns_labels())
        return;
      return add("has no pods: none that runs has the labels " + selector.to_string(),
                 "correct the selector or the labels; skiff kubectl get pods --show-labels -n " +
                     cmdutil::shell_word(service.ns()));
    }
    if (std::ranges::none_of(pods, [](corev1::Pod pod) { return api::is_ready(pod); })) {
      add("has no ready pods");
    }
    check_target_numbers(spec, pods);
  }

  // A pod may listen on more ports than it declares, so only a Service without any match is named.
  void check_target_numbers(corev1::ServiceSpec service, const std::vector<corev1::Pod>& pods) {
    std::set<std::int64_t> declared;
    for (const corev1::Pod pod : pods) {
      for (const auto containers : api::container_lists(pod.spec())) {
        for (const auto container : containers) {
          for (const auto port : container.ports()) declared.insert(port.container_port());
        }
      }
    }
    std::set<std::int64_t> targets;
    for (const auto port : service.ports()) {
      if (!port.target_port().is_int() || declared.contains(port.target_port().as_int())) return;
      targets.insert(port.target_port().as_int());
    }
    if (declared.empty() || targets.empty()) return;
    add(fmt::format("has the target port {}, but its pods declare only {}",
                    fmt::join(targets, ", "), fmt::join(declared, ", ")),
        "set targetPort to the port that they listen on: skiff kubectl edit " + argument());
  }

  void check_webhooks(const Workloads& related) {
    if (related.services.is_null()) return;
    std::set<api::NamespacedName> missing = webhook_services(resource_, object_);
    for (const auto service : corev1::ServiceList(related.services).items()) {
      missing.erase(service.key());
    }
    for (const api::NamespacedName& service : missing) {
      add("calls the Service " + service.to_string() + ", which does not exist",
          "install it or, if its operator was removed: skiff kubectl delete " + argument());
    }
  }

  void check_conditions(api::ListView<api::metav1::Condition> conditions) {
    for (const auto condition : conditions) {
      const std::span<const std::string_view> unhealthy = kUnhealthyConditions;
      const std::span<const std::string_view> healthy = kHealthyConditions;
      const auto problem_types = condition.status() == "True" ? unhealthy : healthy;
      if (std::ranges::find(problem_types, condition.type()) == problem_types.end()) continue;
      const auto& cause = condition.message().empty() ? condition.reason() : condition.message();
      add(fmt::format("has the condition {}={}{}{}", condition.type(), condition.status(),
                      cause.empty() ? "" : ": ", cause));
    }
  }

  const api::Resource& resource_;
  const Value& object_;
  std::vector<Health::Warning>& out_;
};

// The subject if it is a node, and the nodes that are not ready and have some of the pods.
std::set<std::string> relevant_nodes(const Subject& subject, const Workloads& related,
                                     const Value& nodes) {
  if (subject.resource->is("", "nodes")) return {api::ObjectView(subject.object).name()};
  std::set<std::string> in_use;
  for (const auto pod : corev1::PodList(related.pods).items()) {
    if (!api::is_pod_terminal(pod)) in_use.insert(pod.spec().node_name());
  }
  std::set<std::string> out;
  for (const auto node : corev1::NodeList(nodes).items()) {
    if (!api::is_ready(node) && in_use.contains(node.name())) out.insert(node.name());
  }
  return out;
}

// A setting of the pod that works only in part without root, or "".
std::string setting_that_needs_root(corev1::PodSpec spec) {
  if (spec.has_host_users() && !spec.host_users()) return "hostUsers: false";
  const auto confines = [](auto context) {
    const auto profile = context.app_armor_profile();
    return profile.is_set() && profile.type().str() != "Unconfined";
  };
  for (const auto containers : api::container_lists(spec)) {
    for (const auto container : containers) {
      if (container.security_context().privileged()) return "privileged: true";
      if (confines(container.security_context())) return "appArmorProfile";
    }
  }
  return confines(spec.security_context()) ? "appArmorProfile" : "";
}

void add_rootless_hint(const Workloads& related, const Value& nodes,
                       std::vector<Health::Warning>& out) {
  for (const auto pod : corev1::PodList(related.pods).items()) {
    const std::string setting = setting_that_needs_root(pod.spec());
    if (setting.empty() || api::is_ready(pod) || pod.status().phase() == "Succeeded") continue;
    const auto node = corev1::NodeList(nodes).items().find_if(
        [&](auto one) { return one.name() == pod.spec().node_name(); });
    if (node.labels()[wellknown::kRootless] != "true") continue;
    out.push_back({cmdutil::one_line(fmt::format(
                       "pod {} sets {}, which may need more than a rootless cluster can do",
                       pod.key().to_string(), setting)),
                   "create the cluster with: sudo skiff up"});
    return;
  }
}

}  // namespace

std::vector<Health::Warning> explain_health(const Subject& subject, const Workloads& related,
                                            const Value& nodes) {
  const api::Resource& resource = *subject.resource;
  const api::ObjectView object(subject.object);
  const bool is_namespace = resource.is("", "namespaces");
  std::vector<Health::Warning> out;
  StatusCheck(resource, subject.object, out).check(related);
  for (const auto service : corev1::ServiceList(related.services).items()) {
    if (is_namespace || service.uid() == object.uid()) continue;
    StatusCheck(*api::find_resource("", "v1", "services"), service.json(), out).check(related);
  }
  const std::set<std::string> node_names = relevant_nodes(subject, related, nodes);
  for (Health::Warning& warning : machine_warnings({}, nodes)) {
    if (node_names.contains(warning.node)) out.push_back(std::move(warning));
  }
  const FailedJobPods job_pods = is_namespace ? FailedJobPods::skip : FailedJobPods::report;
  for (WorkloadProblem& problem : diagnose(related, nodes, job_pods)) {
    if (problem.reason == kNotServed && !is_namespace) continue;  // StatusCheck has said it
    out.push_back(
        {std::move(problem.what), std::move(problem.advice), "", std::move(problem.crash)});
  }
  add_rootless_hint(related, nodes, out);
  for (const std::string& message : related.unreadable) {
    out.push_back({cmdutil::one_line(message), "use credentials that can list them"});
  }
  return out;
}

}  // namespace skiff::diagnostics
