// The pod fields that the scheduler needs, extracted once from the document.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "skiff/api/helpers/scheduling.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/api/views/core.hpp"

namespace skiff::scheduler {

namespace corev1 = api::corev1;
using api::Ptr;

// CPU in thousandths of a core, memory and ephemeral storage in bytes.
struct Resources {
  std::int64_t milli_cpu = 0;
  std::int64_t memory = 0;
  std::int64_t ephemeral_storage = 0;
  std::int64_t pods = 0;                       // allocatable only
  std::map<std::string, std::int64_t> scalar;  // extended resources and huge pages

  void add(const Resources& other, int factor);
  using Field = std::int64_t Resources::*;
  static Field field_of(std::string_view name);  // null for a scalar resource
  static Resources parse(api::MapView<api::Value> quantities);
  bool operator==(const Resources&) const = default;
};

using api::NodeAffinityTerms;
using api::Taint;
using api::Toleration;

struct HostPort {
  std::string protocol;
  std::string ip;  // "0.0.0.0" for any
  std::int64_t port = 0;
  bool conflicts(const HostPort& other) const;
  bool operator==(const HostPort&) const = default;
};

struct AffinityTerm {
  api::LabelSelector selector;
  std::vector<std::string> namespaces;            // resolved: own namespace when none is given
  std::optional<api::LabelSelector> ns_selector;  // on namespaces' labels
  std::string topology_key;
  std::int64_t weight = 0;  // preferred terms only
};

struct SpreadConstraint {
  std::int64_t max_skew = 1;
  std::string topology_key;
  bool hard = true;  // DoNotSchedule
  api::LabelSelector selector;
  std::int64_t min_domains = 1;
  bool honor_affinity = true;  // nodeAffinityPolicy
  bool honor_taints = false;   // nodeTaintsPolicy
  std::string controller_uid;  // counts this controller's pods, whatever the selector says
  static SpreadConstraint parse(corev1::TopologySpreadConstraint constraint);
};

// What a pod takes of a node, and who places it.
struct PodDemands {
  std::string scheduler_name;
  std::string controller_uid;  // "" unless that kind's pods are spread by default
  Resources requests;
  // Requests for scoring: containers without requests count as 100m and 200Mi each.
  Resources nonzero_requests;
  std::vector<HostPort> host_ports;
  std::vector<std::string> images;       // of containers and volumes, with their tags
  bool restarts_all_containers = false;  // and nodes declare whether they can
  bool operator==(const PodDemands&) const = default;
};

// Where a pod may run.
struct PodConstraints {
  std::vector<Toleration> tolerations;
  api::PodNodeAffinity node_affinity;
  // The node names allowed by required node affinity (DaemonSet pods name one). Empty: any.
  std::vector<std::string> pinned_nodes;
  std::vector<AffinityTerm> required_affinity_terms;
  std::vector<AffinityTerm> required_anti_affinity_terms;
  std::vector<AffinityTerm> preferred_affinity_terms;
  std::vector<AffinityTerm> preferred_anti_affinity_terms;
  std::vector<SpreadConstraint> spread_constraints;
};

struct PodInfo {
  // Shares the demands and the constraints of `similar`, if they are equal. It may be null.
  explicit PodInfo(Ptr<corev1::Pod> pod, const PodInfo* similar = nullptr);

  Ptr<corev1::Pod> object;
  const std::shared_ptr<const PodDemands> demands;
  const std::shared_ptr<const PodConstraints> constraints;
  api::NamespacedName key;
  std::string uid;
  std::string node_name;
  std::int64_t priority = 0;
  std::string nominated_node;  // status.nominatedNodeName
  std::string start_time;      // status.startTime; "" if not started
  bool terminal = false;       // Succeeded or Failed: holds no resources
  bool deleting = false;
  bool gated = false;       // has schedulingGates
  bool can_preempt = true;  // preemptionPolicy allows preempting other pods
  api::Value labels;
  std::vector<std::string> pvc_names;  // including those of ephemeral volumes

  const std::string& scheduler_name = demands->scheduler_name;
  const std::string& controller_uid = demands->controller_uid;
  const Resources& requests = demands->requests;
  const Resources& nonzero_requests = demands->nonzero_requests;
  const std::vector<HostPort>& host_ports = demands->host_ports;
  const std::vector<std::string>& images = demands->images;
  const bool& restarts_all_containers = demands->restarts_all_containers;
  const std::vector<Toleration>& tolerations = constraints->tolerations;
  const api::PodNodeAffinity& node_affinity = constraints->node_affinity;
  const std::vector<std::string>& pinned_nodes = constraints->pinned_nodes;
  using Terms = std::vector<AffinityTerm>;
  const Terms& required_affinity_terms = constraints->required_affinity_terms;
  const Terms& required_anti_affinity_terms = constraints->required_anti_affinity_terms;
  const Terms& preferred_affinity_terms = constraints->preferred_affinity_terms;
  const Terms& preferred_anti_affinity_terms = constraints->preferred_anti_affinity_terms;
  const std::vector<SpreadConstraint>& spread_constraints = constraints->spread_constraints;

  // Returns true if namespace, controller, labels, priority, requests, ports, images, tolerations
  // and all node and pod constraints are equal. Volumes and devices may differ.
  bool same_template(const PodInfo& other) const;
  bool tolerates(const Taint& taint) const;
  // Returns true if the pod has any required or preferred inter-pod (anti-)affinity.
  bool has_affinity() const {
    return !required_affinity_terms.empty() || !required_anti_affinity_terms.empty() ||
           !preferred_affinity_terms.empty() || !preferred_anti_affinity_terms.empty();
  }
};

using PodInfoPtr = std::shared_ptr<const PodInfo>;

}  // namespace skiff::scheduler
