// The enabled admission plugins and their settings from an AdmissionConfiguration.
//
// Names and defaults match kube-apiserver v1.36 ("Admission Control in Kubernetes"), except that
// NodeRestriction is enabled, as in common installations. Immutable after startup, so thread-safe.
#pragma once

#include <bitset>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "skiff/api/pod_security.hpp"
#include "skiff/api/value.hpp"
#include "skiff/lib/base/result.hpp"

namespace skiff::client {
class KubeconfigUsers;  // kubeconfig_users.hpp
}

namespace skiff::registry {

// In the order in which they run, which is upstream's.
enum class Plugin : std::uint8_t {
  always_admit,
  namespace_auto_provision,
  namespace_lifecycle,
  namespace_exists,
  limit_pod_hard_anti_affinity_topology,
  limit_ranger,
  service_account,
  node_restriction,
  authorization,  // permissions that depend on the document; always enabled
  taint_nodes_by_condition,
  always_pull_images,
  pod_security,
  pod_node_selector,
  priority,
  default_toleration_seconds,
  pod_toleration_restriction,
  event_rate_limit,
  extended_resource_toleration,
  default_storage_class,
  storage_object_in_use_protection,
  owner_references_permission_enforcement,
  persistent_volume_claim_resize,
  runtime_class,
  certificate_approval,
  certificate_signing,
  certificate_subject_restriction,
  default_ingress_class,
  deny_service_external_ips,
  pod_topology_labels,
  node_declared_feature_validator,
  pod_resize_validator,
  extensions,  // plugins that upstream does not have; always enabled
  mutating_admission_policy,
  mutating_admission_webhook,
  validating_admission_policy,
  validating_admission_webhook,
  resource_quota,
  always_deny,
  count_,
};

// An EventRateLimit: one token bucket for the server, or one per namespace, user, or source and
// object.
struct EventLimit {
  enum class Type : std::uint8_t { server, per_namespace, per_user, per_source_and_object };
  Type type = Type::server;
  double per_second = 0;
  double burst = 0;
  std::size_t buckets = 4096;  // LRU cache size
};

// What may be consumed only in a namespace that has a ResourceQuota for it.
struct LimitedResource {
  std::string group;
  std::string resource;
  std::vector<std::string> match_contains;  // parts of names in spec.hard
  std::vector<api::Value> match_scopes;     // ScopedResourceSelectorRequirements
};

struct AdmissionSettings {
  AdmissionSettings();  // the defaults
  bool has(Plugin plugin) const { return plugins.test(static_cast<std::size_t>(plugin)); }

  std::bitset<static_cast<std::size_t>(Plugin::count_)> plugins;

  // PodSecurity: the defaults for unlabeled namespaces, and the exemptions.
  api::pod_security::Policies pod_security;
  std::vector<std::string> exempt_users;
  std::vector<std::string> exempt_namespaces;
  std::vector<std::string> exempt_runtime_classes;

  // PodNodeSelector: the allowed selector (`a=b,c=d`) per namespace. Pods in namespaces without an
  // annotation get the "clusterDefaultNodeSelector" entry.
  std::map<std::string, std::string, std::less<>> node_selectors;

  // PodTolerationRestriction, for namespaces without annotations: arrays of Tolerations.
  api::Value default_tolerations;
  api::Value allowed_tolerations;  // empty allows all

  std::vector<EventLimit> event_limits;            // EventRateLimit
  std::vector<LimitedResource> limited_resources;  // ResourceQuota

  // The credentials for mutating and for validating webhooks; null for none.
  std::shared_ptr<const client::KubeconfigUsers> mutating_webhook_users;
  std::shared_ptr<const client::KubeconfigUsers> validating_webhook_users;
};

// The names of the plugins that can be enabled and disabled, sorted.
std::vector<std::string> admission_plugin_names();

// Builds the settings from --enable-admission-plugins, --disable-admission-plugins and
// --admission-control-config-file. `configuration` is null or an AdmissionConfiguration
// (apiserver.config.k8s.io/v1) with each plugin's `configuration` inline. Fails with bad_request if
// invalid. Blocks to read the kubeconfig files that it names.
Result<AdmissionSettings> admission_settings(const std::vector<std::string>& enable,
                                             const std::vector<std::string>& disable,
                                             const api::Value& configuration);

}  // namespace skiff::registry
