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

struct PodInfo {
  explicit PodInfo(Ptr<corev1::Pod> pod);

  Ptr<corev1::Pod> object;
  api::NamespacedName key;
  std::string uid;
  std::string node_name;
  std::string scheduler_name;
  std::string controller_uid;  // "" unless that kind's pods are spread by default
  std::int64_t priority = 0;
  bool can_preempt = true;     // preemptionPolicy allows preempting other pods
  std::string nominated_node;  // status.nominatedNodeName
  std::string start_time;      // status.startTime; "" if not started
  bool terminal = false;       // Succeeded or Failed: holds no resources
  bool deleting = false;
  bool gated = false;                    // has schedulingGates
  bool restarts_all_containers = false;  // and nodes declare whether they can
  api::Value labels;
  Resources requests;
  // Requests for scoring: containers without requests count as 100m and 200Mi each.
  Resources nonzero_requests;
  std::vector<Toleration> tolerations;
  std::vector<HostPort> host_ports;
  std::vector<std::string> images;     // of containers and volumes, with their tags
  std::vector<std::string> pvc_names;  // including those of ephemeral volumes
  api::PodNodeAffinity node_affinity;
  // The node names allowed by required node affinity (DaemonSet pods name one). Empty: any.
  std::vector<std::string> pinned_nodes;
  std::vector<AffinityTerm> required_affinity_terms;
  std::vector<AffinityTerm> required_anti_affinity_terms;
  std::vector<AffinityTerm> preferred_affinity_terms;
  std::vector<AffinityTerm> preferred_anti_affinity_terms;
  std::vector<SpreadConstraint> spread_constraints;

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
