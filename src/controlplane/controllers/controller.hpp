// The factories of the built-in controllers, and the aliases and helpers that they share.
#pragma once

#include <memory>

#include "skiff/api/client/cached_resource.hpp"
#include "skiff/api/controller/controller.hpp"
#include "skiff/controlplane/controllers/controllers.hpp"

namespace skiff::controllers {

using api::Document;
using api::NamespacedName;
using api::ObjectPtr;
using api::Ptr;
using api::Value;
using client::CachedResource;
using client::Informer;
using client::Outcome;
using client::Ref;
using client::Write;

namespace resources = client::resources;

// The cached objects that satisfy `predicate(T)`.
template <class T>
std::vector<Ptr<T>> all_where(client::TypedInformer<T> objects, const auto& predicate) {
  std::vector<Ptr<T>> out;
  for (Ptr<T> object : objects.all()) {
    if (predicate(*object)) out.push_back(std::move(object));
  }
  return out;
}

template <class T>
Task<Result<Ptr<T>>> null_if_not_found(Task<Result<Ptr<T>>> request) {
  Result<Ptr<T>> object = co_await std::move(request);
  if (!object && object.error().code == Code::not_found) co_return Ptr<T>();
  co_return object;
}

// Reads an object from the API server, for a decision that a stale cache would make unsafe. Returns
// null if it does not exist.
template <class T>
Task<Result<Ptr<T>>> get_live(const CachedResource<T>& resource, const NamespacedName& key) {
  return null_if_not_found<T>(resource.uncached().get(key));
}

// Updates `object` if it `exists`, and otherwise creates it.
template <class T>
Task<Result<Ptr<T>>> create_or_update(const CachedResource<T>& resource, bool exists,
                                      Document<T> object, Outcome* outcome) {
  return exists ? resource.update(std::move(object), outcome)
                : resource.create(std::move(object), outcome);
}

// For a write whose failure does not end the reconcile.
inline void retry_if_failed(const ResultBase& written, Outcome* outcome) {
  if (!written) outcome->retry = written.error();
}

// A large template is normally indexed on first use, which can take several times its size. When
// that happens in a reconcile, the API server has by then admitted more objects than fit into the
// memory. So the controller that reads the templates of `cache` has them indexed as they arrive.
inline void index_on_arrival(Informer& cache) {
  cache.add_handler([](const ObjectPtr&, const ObjectPtr& current) {
    if (current) (void)current->root().footprint();
  });
}

// Returns null if the options or the Kubernetes release leave the controller nothing to do.
using ControllerFactory = std::unique_ptr<Controller>(Context context, const Options& options);

ControllerFactory make_api_service_availability;
ControllerFactory make_api_service_registration;
ControllerFactory make_attach_detach;
ControllerFactory make_attributes_class_protection;
ControllerFactory make_autoscaler;
ControllerFactory make_bootstrap_signer;
ControllerFactory make_certificate_approver;
ControllerFactory make_certificate_cleaner;
ControllerFactory make_certificate_signer;
ControllerFactory make_claim_binder;
ControllerFactory make_claim_protection;
ControllerFactory make_cluster_dns;
ControllerFactory make_cluster_role_aggregation;
ControllerFactory make_cron_job;
ControllerFactory make_custom_resource_definition;
ControllerFactory make_daemon_set;
ControllerFactory make_deployment;
ControllerFactory make_device_taint_eviction;
ControllerFactory make_disruption;
ControllerFactory make_endpoint_slice;
ControllerFactory make_endpoint_slice_mirroring;
ControllerFactory make_endpoints;
ControllerFactory make_ephemeral_volume;
ControllerFactory make_flow_control;
ControllerFactory make_garbage_collector;
ControllerFactory make_ip_address_controller;
ControllerFactory make_job;
ControllerFactory make_load_balancer;
ControllerFactory make_local_path;
ControllerFactory make_lost_dependency;
ControllerFactory make_namespace;
ControllerFactory make_node_ipam;
ControllerFactory make_node_lifecycle;
ControllerFactory make_persistent_volume_controller;
ControllerFactory make_pod_certificate_cleaner;
ControllerFactory make_pod_gc;
ControllerFactory make_pod_resource_claims;
ControllerFactory make_policy_status;
ControllerFactory make_replica_set;
ControllerFactory make_replication_controller;
ControllerFactory make_resource_claim_controller;
ControllerFactory make_resource_quota;
ControllerFactory make_root_ca_publisher;
ControllerFactory make_runtime_class;
ControllerFactory make_service_account;
ControllerFactory make_service_account_token;
ControllerFactory make_service_cidr;
ControllerFactory make_stale_disruption;
ControllerFactory make_stateful_set;
ControllerFactory make_storage_migration;
ControllerFactory make_taint_eviction;
ControllerFactory make_token_cleaner;
ControllerFactory make_trust_bundle_publisher;
ControllerFactory make_volume_protection;

}  // namespace skiff::controllers
