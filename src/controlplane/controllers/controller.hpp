// The factories of most built-in controllers, and the aliases that all of them use.
#pragma once

#include <memory>

#include "skiff/api/client/cached_resource.hpp"
#include "skiff/api/controller/controller.hpp"
#include "skiff/api/controller/helpers.hpp"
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
using client::WorkQueue;
using client::Write;

namespace resources = client::resources;

std::unique_ptr<Controller> make_api_service_registration(Context context, const Options& options);
std::unique_ptr<Controller> make_api_service_availability(Context context, const Options& options);
std::unique_ptr<Controller> make_custom_resource_definition(Context context,
                                                            const Options& options);
std::unique_ptr<Controller> make_attach_detach(Context context, const Options& options);
std::unique_ptr<Controller> make_autoscaler(Context context, const Options& options);
std::unique_ptr<Controller> make_bootstrap_signer(Context context, const Options& options);
std::unique_ptr<Controller> make_cluster_dns(Context context, const Options& options);
std::unique_ptr<Controller> make_certificate_approver(Context context, const Options& options);
std::unique_ptr<Controller> make_certificate_signer(Context context, const Options& options);
std::unique_ptr<Controller> make_claim_binder(Context context, const Options& options);
std::unique_ptr<Controller> make_persistent_volume_controller(Context context,
                                                              const Options& options);
std::unique_ptr<Controller> make_local_path(Context context, const Options& options);
std::unique_ptr<Controller> make_deployment(Context context, const Options& options);
std::unique_ptr<Controller> make_replica_set(Context context, const Options& options);
std::unique_ptr<Controller> make_replication_controller(Context context, const Options& options);
std::unique_ptr<Controller> make_daemon_set(Context context, const Options& options);
std::unique_ptr<Controller> make_job(Context context, const Options& options);
std::unique_ptr<Controller> make_cron_job(Context context, const Options& options);
std::unique_ptr<Controller> make_stateful_set(Context context, const Options& options);
std::unique_ptr<Controller> make_load_balancer(Context context, const Options& options);
std::unique_ptr<Controller> make_namespace(Context context, const Options& options);
std::unique_ptr<Controller> make_service_account(Context context, const Options& options);
std::unique_ptr<Controller> make_root_ca_publisher(Context context, const Options& options);
std::unique_ptr<Controller> make_endpoints(Context context, const Options& options);
std::unique_ptr<Controller> make_endpoint_slice(Context context, const Options& options);
std::unique_ptr<Controller> make_endpoint_slice_mirroring(Context context, const Options& options);
std::unique_ptr<Controller> make_flow_control(Context context, const Options& options);
std::unique_ptr<Controller> make_garbage_collector(Context context, const Options& options);
std::unique_ptr<Controller> make_node_ipam(Context context, const Options& options);
std::unique_ptr<Controller> make_node_lifecycle(Context context, const Options& options);
std::unique_ptr<Controller> make_taint_eviction(Context context, const Options& options);
std::unique_ptr<Controller> make_disruption(Context context, const Options& options);
std::unique_ptr<Controller> make_stale_disruption(Context context, const Options& options);
std::unique_ptr<Controller> make_pod_gc(Context context, const Options& options);
std::unique_ptr<Controller> make_claim_protection(Context context, const Options& options);
std::unique_ptr<Controller> make_volume_protection(Context context, const Options& options);
std::unique_ptr<Controller> make_attributes_class_protection(Context context,
                                                             const Options& options);
std::unique_ptr<Controller> make_resource_quota(Context context, const Options& options);
std::unique_ptr<Controller> make_certificate_cleaner(Context context, const Options& options);
std::unique_ptr<Controller> make_cluster_role_aggregation(Context context, const Options& options);
std::unique_ptr<Controller> make_token_cleaner(Context context, const Options& options);

}  // namespace skiff::controllers
