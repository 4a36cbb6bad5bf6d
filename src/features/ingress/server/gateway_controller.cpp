// The Gateway API controller: installs the built-in CRDs unless others exist, and writes
// statuses. The nodes serve the routes.
#include "config/credentials.hpp"
#include "config/gateway_informers.hpp"
#include "config/gateway_plan.hpp"
#include "config/plan.hpp"
#include "server/extensions.hpp"
#include "server/gateway_crds.hpp"
#include "server/gateway_services.hpp"
#include "server/gateway_status.hpp"
#include "server/unsupported_reporter.hpp"
#include "skiff/api/controller/helpers.hpp"
#include "skiff/api/controller/node_addresses.hpp"
#include "skiff/api/editors/apiextensions.hpp"
#include "skiff/features/ingress/editors/gateway.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/http/tls.hpp"

namespace skiff::ingress {
namespace {

using client::Outcome;

constexpr Duration kGatewayPollPeriod = 15s;

// The ConfigMaps that any Gateway or BackendTLSPolicy names.
std::set<NamespacedName> ca_references(const GatewayInputs& inputs) {
  std::set<NamespacedName> out;
  for (const auto& gateway : inputs.gateways) {
    for (const auto ref : client_ca_refs(*gateway)) out.insert(target_of(ref, gateway->ns()));
  }
  for (const auto& policy : inputs.backend_policies) {
    for (const auto ref : policy->spec().validation().ca_certificate_refs()) {
      out.insert(target_of(ref, policy->ns()));
    }
  }
  return out;
}

// One object that cannot be written must not hold up the others.
void retry_if_failed(const Result<void>& written, Outcome* outcome) {
  if (!written) outcome->retry = written.error();
}

class GatewayController final : public controllers::LoopController {
 public:
  GatewayController(WebPorts ports, controllers::Context context)
      : LoopController(context, "gateway"),
        web_ports_(ports),
        required_factory_(context.env, *context.client),
        optional_factory_(context.env, *context.client),
        config_map_factory_(context.env, *context.client),
        nodes_(*context.informers),
        config_maps_(config_map_factory_),
        services_(*context.client, *context.informers),
        informers_({.gateways = required_factory_,
                    .optional_kinds = optional_factory_,
                    .other_gateway_kinds = required_factory_,
                    .namespaces = *context.informers,
                    .services = *context.informers}) {
    // These objects depend on each other, so they share one queue key.
    const NamespacedName key{"", kGatewayClass};
    enqueue(key);
    const auto changed = [this, key](const auto& before, const auto& now) {
      if (!now) unsupported_.forget(*before);
      if (!affects_gateways(before, now)) return;
      std::size_t count = 0;
      informers_.for_each_gateway_kind([&](auto objects) { count += objects.size(); });
      enqueue(key, planning_period(count));
    };
    informers_.for_each_gateway_kind([&](auto objects) { on_change(objects, changed); });
    const auto changed_if_used = [this, changed](const auto& before, const auto& now) {
      if (informers_.gateways.size() > 0) changed(before, now);
    };
    on_change(informers_.services, changed_if_used);
    on_change(informers_.namespaces, changed_if_used);
    watches(
        nodes_, controllers::to_key(key),
        [this](auto before, auto now) {
          return informers_.gateways.size() > 0 &&
                 controllers::affects_node_addresses(before, now, kPortsAnnotation);
        },
        [this] { return controllers::batch_period(nodes_.size()); });
    config_maps_.untyped().set_transform([](const api::ObjectPtr& map) {
      const bool has_bundle = !corev1::ConfigMap(map->root()).data()["ca.crt"].empty();
      return has_bundle ? map : client::only_metadata(map);
    });
    watches(config_maps_, [this, key](auto map) {
      return ca_references_.contains(map.key()) ? key : NamespacedName();
    });
    watches<api::discoveryv1::EndpointSlice>([key](auto slice) {
      return slice.labels()[kSliceManagerLabel] == kGatewayManager ? key : NamespacedName();
    });
  }

  void start(TaskGroup& group) override { group.spawn("gateway", install_crds_and_run(&group)); }

  Task<Result<Outcome>> reconcile(NamespacedName /*key*/) override;

 private:
  Task<void> install_crds_and_run(TaskGroup* group);
  Task<Result<void>> install(Document<Crd> crd) const;
  Task<bool> is_served(client::Ref ref) const;
  Task<Result<void>> ensure_class(Outcome* outcome);
  Task<void> check_certificates(const GatewayInputs* inputs);
  Task<void> check_ca_bundles(const GatewayInputs* inputs);
  Task<GatewayResults> evaluate(GatewayInputs inputs);
  void report_lacking_ports(const GatewayInputs& inputs, const GatewayResults& results);
  void report_over_budget(const GatewayResults& results);
  std::vector<std::string> node_addresses_of(const GatewayResult& result) const;
  Task<Result<void>> sync_gateway(Ptr<gatewayv1::Gateway> gateway, GatewayResult result,
                                  Outcome* outcome);
  Task<void> sync_listener_owners(const GatewayInputs* inputs, const GatewayResults* results,
                                  Outcome* outcome);
  Task<void> sync_routes(const GatewayInputs* inputs, const GatewayResults* results,
                         Outcome* outcome);
  Task<void> sync_policies(const GatewayInputs* inputs, const GatewayResults* results,
                           Outcome* outcome);
  template <class T>
  client::CachedResource<T> writer(client::TypedInformer<T> informer) const {
    return client::CachedResource<T>(*context_.client, informer.untyped());
  }

  WebPorts web_ports_;
  // These two start once the CRDs are installed.
  client::InformerFactory required_factory_;
  client::InformerFactory optional_factory_;
  client::InformerFactory config_map_factory_;  // starts with the first reference to a ConfigMap
  TaskGroup* group_ = nullptr;
  bool watches_config_maps_ = false;
  client::TypedInformer<corev1::Node> nodes_;
  client::TypedInformer<corev1::ConfigMap> config_maps_;
  GatewayServices services_;
  GatewayInformers informers_;
  UnsupportedReporter unsupported_{context_.events};
  std::map<NamespacedName, std::string> certificate_errors_;  // "" for a valid one
  std::set<NamespacedName> ca_references_;
  std::map<NamespacedName, std::string> ca_errors_;
  CaBundles ca_bundles_;
  std::set<std::string> lacking_ports_, over_budget_;  // the UIDs of those that have had the Event
};

Task<bool> GatewayController::is_served(client::Ref ref) const {
  const auto listed = co_await context_.client->list(std::move(ref), {.limit = 1});
  co_return listed.has_value();
}

// Also updates a CRD that an earlier version installed, whose schema may prune access restrictions.
Task<Result<void>> GatewayController::install(Document<Crd> crd) const {
  const client::Resource<Crd> crds(*context_.client);
  const auto created = co_await crds.create(crd);
  if (created) co_return Result<void>();
  if (created.error().code != Code::already_exists) co_return created.error();
  const NamespacedName key = crd->key();
  SKIFF_CO_TRY(const Ptr<Crd> existing, co_await crds.get(key));
  if (!is_builtin_gateway_crd(existing->json()) ||
      existing->spec().versions() == crd->spec().versions()) {
    co_return Result<void>();
  }
  Document<Crd> next(*existing);
  next.edit().spec().set_versions(crd->spec().versions());
  for (const auto& entry : crd->annotations()) {
    next.edit().metadata().annotations().set(entry.first, entry.second);
  }
  SKIFF_CO_CHECK(co_await crds.update(std::move(next)));
  co_return Result<void>();
}

// A rejection by admission is permanent. Other errors are temporary.
bool is_rejection(const Error& error) {
  return error.code == Code::forbidden || error.code == Code::invalid ||
         error.code == Code::bad_request;
}

Task<void> GatewayController::install_crds_and_run(TaskGroup* group) {
  constexpr Backoff kRetries(200ms, 1min);
  const std::vector<Document<Crd>> crds = gateway_crds();
  for (const Document<Crd>& crd : crds) {
    Result<void> installed = co_await install(crd);
    for (Backoff backoff = kRetries; !installed && !is_rejection(installed.error());) {
      co_await context_.env.clock->sleep_for(backoff.next());
      installed = co_await install(crd);
    }
    if (!installed) {
      log::warn("controllers", "failed to install Gateway API CRD", {{"error", installed.error()}});
    }
  }
  const std::vector<client::Ref> needed = {
      gateway_resource("gatewayclasses"), gateway_resource("gateways"),
      gateway_resource("httproutes"), gateway_resource("referencegrants", "v1beta1")};
  for (const client::Ref& ref : needed) {
    Backoff backoff = kRetries;
    while (!co_await is_served(ref)) co_await context_.env.clock->sleep_for(backoff.next());
  }
  co_await informers_.services.wait_synced();
  co_await informers_.namespaces.wait_synced();
  co_await nodes_.wait_synced();
  co_await services_.wait_synced();
  group_ = group;
  client::run_reconciler(context_.env, *group, *this, required_factory_,
                         client::LoopOptions{.workers = 1});
  required_factory_.start(*group);
  optional_factory_.start(*group);
}

Task<void> GatewayController::check_certificates(const GatewayInputs* inputs) {
  std::set<NamespacedName> keys;
  const auto add = [&keys](ListenerOwner owner) {
    for (const auto ref : certificate_refs(owner)) keys.insert(target_of(ref, owner.ns()));
  };
  for (const auto& gateway : inputs->gateways) add(*gateway);
  for (const auto& set : inputs->listener_sets) add(ListenerOwner(set->json()));
  const client::Resource<corev1::Secret> secrets(*context_.client);
  certificate_errors_.clear();
  for (const NamespacedName& key : keys) {
    const auto secret = co_await secrets.get(key);
    if (!secret) {
      certificate_errors_[key] = "Secret not found";
      continue;
    }
    const http::TlsIdentity identity{secret_value(**secret, "tls.crt"),
                                     secret_value(**secret, "tls.key")};
    const auto usable = http::check_identity(identity);
    certificate_errors_[key] = usable ? "" : usable.error().message;
  }
}

Task<void> GatewayController::check_ca_bundles(const GatewayInputs* inputs) {
  ca_references_ = ca_references(*inputs);
  ca_errors_.clear();
  ca_bundles_.forget_unused();
  if (ca_references_.empty()) co_return;
  if (!std::exchange(watches_config_maps_, true)) config_map_factory_.start(*group_);
  co_await config_maps_.wait_synced();
  for (const NamespacedName& key : ca_references_) {
    const Result<std::string>& bundle = ca_bundles_.get(config_maps_.get(key));
    if (!bundle) ca_errors_[key] = bundle.error().message;
    co_await yield();
  }
}

Task<GatewayResults> GatewayController::evaluate(GatewayInputs inputs) {
  co_await check_certificates(&inputs);
  co_await check_ca_bundles(&inputs);
  inputs.certificate_error = [this](const NamespacedName& key) { return certificate_errors_[key]; };
  inputs.ca_error = [this](const NamespacedName& key) { return ca_errors_[key]; };
  inputs.allocates_ports = true;
  GatewayPlan plan = co_await plan_gateways(std::move(inputs), web_ports_);
  co_return std::move(plan.results);
}

void GatewayController::report_lacking_ports(const GatewayInputs& inputs,
                                             const GatewayResults& results) {
  const std::set<std::string> reported = std::exchange(lacking_ports_, {});
  for (const auto& gateway : inputs.gateways) {
    const auto found = results.gateways.find(gateway->key());
    if (found == results.gateways.end() || !found->second.lacks_own_ports) continue;
    lacking_ports_.insert(gateway->uid());
    if (reported.contains(gateway->uid())) continue;
    context_.events->event(*gateway, "Warning", "TooManyPorts",
                           "The ports for the Services of Gateways are all taken, and this "
                           "namespace is among those with the most. The Gateway's Service does "
                           "not lead to all of its listeners.");
  }
}

void GatewayController::report_over_budget(const GatewayResults& results) {
  const std::set<std::string> reported = std::exchange(over_budget_, {});
  constexpr std::size_t kMaxEvents = 100;  // per namespace; more follow in the next reconcile
  std::map<std::string_view, std::size_t> events;
  for (const auto& [object, cause] : results.over_budget) {
    if (!reported.contains(object.uid())) {
      if (++events[object.ns()] > kMaxEvents) continue;
      context_.events->event(object, "Warning", "TrafficRefused", cause);
    }
    over_budget_.insert(object.uid());
  }
}

std::vector<std::string> GatewayController::node_addresses_of(const GatewayResult& result) const {
  std::vector<std::string> out;
  if (!result.on_nodes) return out;
  const auto serves = [&](corev1::Node node) {
    return std::ranges::any_of(result.listeners, [&](const ListenerResult& listener) {
      return find_proxy_port(node, listener.proxy_port).value_or(ProxyPort()).error.empty();
    });
  };
  const auto addresses = controllers::node_addresses(nodes_, {}, serves);
  for (const auto address : addresses->ingress()) out.push_back(address.ip());
  return out;
}

Task<Result<void>> GatewayController::sync_gateway(Ptr<gatewayv1::Gateway> gateway,
                                                   GatewayResult result, Outcome* outcome) {
  constexpr std::size_t kMaxAddresses = 16;  // the CRD's limit
  unsupported_.report(*gateway, unsupported_in_gateway(*gateway));
  std::vector<std::string> addresses = node_addresses_of(result);
  addresses.resize(std::min(addresses.size(), kMaxAddresses - (result.own_ports.empty() ? 0 : 1)));
  if (!result.own_ports.empty()) {
    const Result<std::string> address = co_await services_.sync(gateway, &result, outcome);
    if (address) {
      addresses.push_back(*address);
    } else {
      const char* reason =
          result.requested_address.empty() ? "AddressNotAssigned" : "AddressNotUsable";
      override_true_condition(
          result.conditions,
          {"Programmed", false, reason, "The Gateway has no Service: " + address.error().message});
      outcome->requeue_after = kGatewayPollPeriod;
    }
  }
  apply_proxy_ports(result, nodes_.list());
  Document<gatewayv1::GatewayStatus> status = listeners_status(*gateway, result, now());
  status.edit().addresses().reset();
  for (const std::string& address : addresses) {
    status.edit().addresses().add().set_type("IPAddress").set_value(address);
  }
  // Older CRDs have neither field, and would prune the count after each write.
  status.edit().clear_attached_listener_sets();
  if (gateway->spec().has_allowed_listeners()) {
    status.edit().set_attached_listener_sets(result.listener_sets);
  }
  const auto gateways = writer(informers_.gateways);
  co_return co_await gateways.store_status(gateway, std::move(status), outcome);
}

Task<void> GatewayController::sync_listener_owners(const GatewayInputs* inputs,
                                                   const GatewayResults* results,
                                                   Outcome* outcome) {
  const auto sets = writer(informers_.listener_sets);
  for (const auto& set : inputs->listener_sets) {
    co_await yield();  // an unchanged status is not written
    const auto found = results->listener_sets.find(set->key());
    if (found == results->listener_sets.end()) continue;
    const ListenerOwner owner(set->json());
    unsupported_.report(*set, unsupported_in_gateway(owner));
    GatewayResult result = found->second;
    apply_proxy_ports(result, nodes_.list());
    retry_if_failed(
        co_await sets.store_status(set, listeners_status(owner, result, now()), outcome), outcome);
  }
  for (const auto& gateway : inputs->gateways) {
    co_await yield();
    const auto found = results->gateways.find(gateway->key());
    if (found == results->gateways.end() || found->second.own_ports.empty()) {
      retry_if_failed(co_await services_.remove(gateway, outcome), outcome);
    }
    if (found == results->gateways.end()) continue;
    retry_if_failed(co_await sync_gateway(gateway, found->second, outcome), outcome);
  }
}

Task<void> GatewayController::sync_routes(const GatewayInputs* inputs,
                                          const GatewayResults* results, Outcome* outcome) {
  for (const Ptr<GatewayRoute>& route : inputs->routes) {
    co_await yield();
    std::span<const ParentResult> parents;
    const auto found = results->routes.find(route_name(*route));
    if (found != results->routes.end()) {
      parents = found->second;
      unsupported_.report(*route, unsupported_in_route(*route));
    } else if (route->status().parents().empty()) {
      continue;
    }
    const auto routes = writer(route->kind() == "GRPCRoute"  ? informers_.grpc_routes
                               : route->kind() == "TLSRoute" ? informers_.tls_routes
                                                             : informers_.http_routes);
    retry_if_failed(
        co_await routes.store_status(route, route_status(*route, parents, now()), outcome),
        outcome);
  }
}

Task<void> GatewayController::sync_policies(const GatewayInputs* inputs,
                                            const GatewayResults* results, Outcome* outcome) {
  const auto policies = writer(informers_.backend_policies);
  for (const auto& policy : inputs->backend_policies) {
    co_await yield();
    std::span<const ParentResult> ancestors;
    const auto found = results->backend_policies.find(policy->key());
    if (found != results->backend_policies.end()) {
      ancestors = found->second;
      unsupported_.report(*policy, unsupported_in_policy(*policy));
    } else if (policy->status().ancestors().empty()) {
      continue;
    }
    retry_if_failed(
        co_await policies.store_status(policy, policy_status(*policy, ancestors, now()), outcome),
        outcome);
  }
}

Task<Result<void>> GatewayController::ensure_class(Outcome* outcome) {
  if (informers_.classes.get("", kGatewayClass)) co_return Result<void>();
  Document<gatewayv1::GatewayClass> builtin;
  builtin.edit().set_api_version(std::string(kGatewayGroup) + "/v1").set_kind("GatewayClass");
  builtin.edit().metadata().set_name(kGatewayClass);
  builtin.edit().spec().set_controller_name(kGatewayController);
  const auto classes = writer(informers_.classes);
  SKIFF_CO_CHECK(co_await classes.create(std::move(builtin), outcome));
  co_return Result<void>();
}

Task<Result<Outcome>> GatewayController::reconcile(NamespacedName /*key*/) {
  Outcome outcome;
  SKIFF_CO_CHECK(co_await ensure_class(&outcome));
  const auto classes = writer(informers_.classes);
  for (const auto& object : oldest_first(informers_.classes)) {
    if (object->spec().controller_name() != kGatewayController) continue;
    retry_if_failed(co_await classes.store_status(object, class_status(*object, now()), &outcome),
                    &outcome);
  }
  co_await informers_.wait_for_optional_kinds(context_.env, context_.client);
  const GatewayInputs inputs = informers_.inputs();
  const GatewayResults results = co_await evaluate(inputs);
  report_lacking_ports(inputs, results);
  report_over_budget(results);
  co_await sync_listener_owners(&inputs, &results, &outcome);
  co_await sync_routes(&inputs, &results, &outcome);
  co_await sync_policies(&inputs, &results, &outcome);
  // Secrets are read, not watched: there may be many, and few are certificates.
  if (!certificate_errors_.empty()) outcome.requeue_after = kGatewayPollPeriod;
  co_return outcome;
}

}  // namespace

std::unique_ptr<controllers::Controller> make_gateway_controller(WebPorts ports,
                                                                 controllers::Context context) {
  return std::make_unique<GatewayController>(ports, context);
}

}  // namespace skiff::ingress
