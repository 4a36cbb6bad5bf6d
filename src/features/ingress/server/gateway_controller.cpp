// The Gateway API controller: installs the built-in CRDs unless others exist, and writes
// statuses. The nodes serve the routes.
#include "config/credentials.hpp"
#include "config/gateway_informers.hpp"
#include "server/controllers.hpp"
#include "server/gateway_crds.hpp"
#include "server/unsupported_reporter.hpp"
#include "skiff/api/editors/apiextensions.hpp"
#include "skiff/api/editors/gateway.hpp"
#include "skiff/api/helpers/condition_updates.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/base/backoff.hpp"
#include "skiff/controllers/node_addresses.hpp"
#include "skiff/http/tls.hpp"
#include "skiff/ingress/node_ports.hpp"
#include "skiff/wellknown/gateway_crds.hpp"

namespace skiff::ingress {
namespace {

using client::Outcome;

class GatewayController final : public controllers::LoopController {
 public:
  explicit GatewayController(controllers::Context context)
      : LoopController(context),
        required_factory_(context.env, *context.client),
        optional_factory_(context.env, *context.client),
        nodes_(*context.informers),
        informers_({.gateways = required_factory_,
                    .grpc_routes = optional_factory_,
                    .other_gateway_kinds = required_factory_,
                    .namespaces = *context.informers,
                    .services = *context.informers}) {}

  std::string_view name() const override { return "gateway"; }

  void start(TaskGroup& group) override { group.spawn("gateway", install_crds_and_run(&group)); }

  // These objects depend on each other and are few, so they share one queue key.
  void watch(client::WorkQueue& queue) override {
    const auto enqueue = [this, &queue](const auto& before, const auto& now) {
      if (!now) unsupported_.forget(*before);
      if (affects_gateways(before, now)) queue.add({"", kGatewayClass});
    };
    informers_.add_gateway_api_handler(enqueue);
    const auto enqueue_if_used = [this, enqueue](const auto& before, const auto& now) {
      if (informers_.gateways.size() > 0) enqueue(before, now);
    };
    informers_.services.add_handler(enqueue_if_used);
    informers_.namespaces.add_handler(enqueue_if_used);
    controllers::watch_node_addresses(nodes_, kPortsAnnotation, [this, &queue](Duration delay) {
      if (informers_.gateways.size() > 0) queue.add_after({"", kGatewayClass}, delay);
    });
    queue.add({"", kGatewayClass});
  }

  Task<Result<Outcome>> reconcile(NamespacedName /*key*/) override;

 private:
  Task<void> install_crds_and_run(TaskGroup* group);
  Task<Result<void>> install(Document<Crd> crd) const;
  Task<bool> is_served(client::Ref ref) const;
  Task<Result<void>> ensure_class(Outcome* outcome);
  Task<void> check_certificates();
  GatewayInputs current_inputs() const;
  template <class Status>
  void set_conditions(Editor<Status> status, const Conditions& conditions,
                      api::ObjectView object) const;
  Document<gatewayv1::GatewayStatus> status_of(gatewayv1::Gateway gateway,
                                               const GatewayResult& result) const;
  Document<gatewayv1::RouteStatus> status_of(GatewayRoute route,
                                             std::span<const ParentResult> results) const;
  template <class T>
  client::CachedResource<T> writer(client::TypedInformer<T> informer) const {
    return client::CachedResource<T>(*context_.client, informer.untyped());
  }

  // These start once the CRDs are installed. Nothing waits for the optional one.
  client::InformerFactory required_factory_;
  client::InformerFactory optional_factory_;
  client::TypedInformer<corev1::Node> nodes_;
  GatewayInformers informers_;
  UnsupportedReporter unsupported_{context_.events};
  std::map<NamespacedName, std::string> certificate_errors_;  // "" for a valid one
};

Task<bool> GatewayController::is_served(client::Ref ref) const {
  client::ListOptions first_page;
  first_page.limit = 1;
  const auto listed = co_await context_.client->list(std::move(ref), std::move(first_page));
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
  if (!wellknown::is_builtin_gateway_crd(existing->json()) ||
      existing->spec().versions() == crd->spec().versions()) {
    co_return Result<void>();
  }
  Document<Crd> next(*existing);
  next.edit().spec().set_versions(crd->spec().versions());
  const auto updated = co_await crds.update(std::move(next));
  if (!updated) co_return updated.error();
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
  client::LoopOptions options;
  options.workers = 1;
  client::run_reconciler(context_.env, *group, *this, required_factory_, options);
  required_factory_.start(*group);
  optional_factory_.start(*group);
}

GatewayInputs GatewayController::current_inputs() const {
  GatewayInputs inputs = informers_.inputs();
  inputs.certificate_error = [this](const NamespacedName& key) {
    const auto found = certificate_errors_.find(key);
    return found == certificate_errors_.end() ? std::string() : found->second;
  };
  return inputs;
}

Task<void> GatewayController::check_certificates() {
  const client::Resource<corev1::Secret> secrets(*context_.client);
  certificate_errors_.clear();
  for (const auto& gateway : oldest_first(informers_.gateways)) {
    for (const auto listener : gateway->spec().listeners()) {
      for (const auto ref : listener.tls().certificate_refs()) {
        const NamespacedName key = target_of(ref, gateway->ns());
        if (!certificate_errors_.try_emplace(key).second) continue;
        co_await yield();  // an in-process client does not have to suspend
        const auto secret = co_await secrets.get(key);
        if (!secret) {
          certificate_errors_[key] = "Secret not found";
          continue;
        }
        const http::TlsIdentity identity{secret_value(**secret, "tls.crt"),
                                         secret_value(**secret, "tls.key")};
        const auto usable = http::check_identity(identity);
        if (!usable) certificate_errors_[key] = usable.error().message;
      }
    }
  }
}

template <class Status>
void GatewayController::set_conditions(Editor<Status> status, const Conditions& conditions,
                                       api::ObjectView object) const {
  for (const Condition& c : conditions) {
    const api::ConditionUpdate update{c.type, c.status ? "True" : "False", c.reason, c.message};
    api::set_condition(status, update, now());
  }
  for (const auto condition : status.conditions().items()) {
    condition.set_observed_generation(object.generation());
  }
}

// Why the node has not opened the port; "" if it has, or has not tried.
std::string port_error(corev1::Node node, std::int64_t number) {
  for (const NodePort& port : node_ports(node)) {
    if (port.number == number) return port.error;
  }
  return "";
}

// Why no node serves the port; "" if one does, or none has tried.
std::string port_error(std::span<const Ptr<corev1::Node>> nodes, std::int64_t number) {
  std::string error;
  for (const Ptr<corev1::Node>& node : nodes) {
    for (const NodePort& port : node_ports(*node)) {
      if (port.number != number || !api::is_ready(*node)) continue;
      if (port.error.empty()) return "";
      error = port.error;
    }
  }
  return error;
}

// Replaces the condition of the same type if it is true.
void refute(Conditions& conditions, Condition refutation) {
  const auto found = std::ranges::find(conditions, refutation.type, &Condition::type);
  if (found != conditions.end() && found->status) *found = std::move(refutation);
}

// Corrects the planned conditions of listeners whose port no node could open.
GatewayResult with_port_errors(GatewayResult result, gatewayv1::Gateway gateway,
                               std::span<const Ptr<corev1::Node>> nodes) {
  bool any_served = false;
  for (const auto spec : gateway.spec().listeners()) {
    const auto listener = std::ranges::find(result.listeners, spec.name(), &ListenerResult::name);
    if (listener == result.listeners.end()) continue;
    if (const std::string error = port_error(nodes, spec.port()); !error.empty()) {
      refute(listener->conditions, {"Accepted", false, "PortUnavailable", error});
      refute(listener->conditions, {"Programmed", false, "Pending", error});
    }
    any_served |= std::ranges::any_of(listener->conditions, [](const Condition& c) {
      return c.type == "Programmed" && c.status;
    });
  }
  if (!any_served) {
    refute(result.conditions, {"Programmed", false, "Pending", "No listener's port is open"});
  }
  return result;
}

Document<gatewayv1::GatewayStatus> GatewayController::status_of(
    gatewayv1::Gateway gateway, const GatewayResult& planned) const {
  constexpr std::size_t kMaxAddresses = 16;  // the CRD's limit
  const GatewayResult result = with_port_errors(planned, gateway, nodes_.list());
  Document<gatewayv1::GatewayStatus> out(gateway.status());
  const auto status = out.edit();
  set_conditions(status, result.conditions, gateway);
  status.addresses().reset();
  const auto serves = [&](corev1::Node node) {
    for (const auto listener : gateway.spec().listeners()) {
      if (port_error(node, listener.port()).empty()) return true;
    }
    return false;
  };
  const auto addresses = controllers::node_addresses(nodes_, {}, serves);
  for (const auto address : addresses->ingress()) {
    if (out->addresses().size() == kMaxAddresses) break;
    status.addresses().add().set_type("IPAddress").set_value(address.ip());
  }
  status.listeners().reset();
  for (const ListenerResult& listener : result.listeners) {
    const auto entry = status.listeners().add().set_name(listener.name);
    for (const auto old : gateway.status().listeners()) {
      if (old.name() == listener.name) entry.set_conditions(old.conditions());
    }
    set_conditions(entry, listener.conditions, gateway);
    entry.set_attached_routes(listener.routes).supported_kinds().reset();
    for (const std::string& kind : listener.kinds) {
      entry.supported_kinds().add().set_group(kGatewayGroup).set_kind(kind);
    }
  }
  return out;
}

Document<gatewayv1::RouteStatus> GatewayController::status_of(
    GatewayRoute route, std::span<const ParentResult> results) const {
  Document<gatewayv1::RouteStatus> out;
  const auto parents = out.edit().parents();
  parents.reset();
  for (const auto old : route.status().parents()) {
    if (old.controller_name() != kGatewayController) parents.add(old);
  }
  for (const ParentResult& result : results) {
    const auto entry =
        parents.add().set_parent_ref(*result.parent).set_controller_name(kGatewayController);
    for (const auto old : route.status().parents()) {
      if (old.controller_name() == kGatewayController && old.parent_ref() == *result.parent) {
        entry.set_conditions(old.conditions());
      }
    }
    set_conditions(entry, result.conditions, route);
  }
  return out;
}

Task<Result<void>> GatewayController::ensure_class(Outcome* outcome) {
  if (informers_.classes.get("", kGatewayClass)) co_return Result<void>();
  Document<gatewayv1::GatewayClass> builtin;
  builtin.edit().set_api_version(std::string(kGatewayGroup) + "/v1").set_kind("GatewayClass");
  builtin.edit().metadata().set_name(kGatewayClass);
  builtin.edit().spec().set_controller_name(kGatewayController);
  const auto classes = writer(informers_.classes);
  const auto created = co_await classes.create(std::move(builtin), outcome);
  if (!created) co_return created.error();
  co_return Result<void>();
}

Task<Result<Outcome>> GatewayController::reconcile(NamespacedName /*key*/) {
  Outcome outcome;
  SKIFF_CO_CHECK(co_await ensure_class(&outcome));
  co_await check_certificates();
  const auto classes = writer(informers_.classes);
  const Conditions accepted = {
      {"Accepted", true, "Accepted", "Handled by the built-in ingress proxy"}};
  for (const auto& gateway_class : oldest_first(informers_.classes)) {
    if (gateway_class->spec().controller_name() != kGatewayController) continue;
    Document<gatewayv1::GatewayClassStatus> status(gateway_class->status());
    set_conditions(status.edit(), accepted, *gateway_class);
    SKIFF_CO_CHECK(co_await classes.store_status(gateway_class, std::move(status), &outcome));
  }
  const GatewayInputs inputs = current_inputs();
  Task<GatewayResults> evaluating = evaluate_gateways(inputs);
  const GatewayResults results = co_await std::move(evaluating);
  const auto gateways = writer(informers_.gateways);
  for (const auto& [key, result] : results.gateways) {
    const Ptr<gatewayv1::Gateway> gateway = gateways.get(key);
    if (!gateway) continue;  // deleted while an earlier status was being written
    unsupported_.report(*gateway, unsupported_in_gateway(*gateway));
    auto status = status_of(*gateway, result);
    SKIFF_CO_CHECK(co_await gateways.store_status(gateway, std::move(status), &outcome));
  }
  for (const Ptr<GatewayRoute>& route : inputs.routes) {
    co_await yield();  // an unchanged status is not written
    std::span<const ParentResult> parents;
    if (const auto found = results.routes.find(route_name(*route)); found != results.routes.end()) {
      parents = found->second;
      unsupported_.report(*route, unsupported_in_http_route(*route));
    } else if (route->status().parents().empty()) {
      continue;
    }
    auto status = status_of(*route, parents);
    const auto routes =
        writer(route->kind() == "GRPCRoute" ? informers_.grpc_routes : informers_.http_routes);
    SKIFF_CO_CHECK(co_await routes.store_status(route, std::move(status), &outcome));
  }
  // Secrets are read, not watched: there may be many, and few are certificates.
  if (!certificate_errors_.empty()) outcome.requeue_after = 15s;
  co_return outcome;
}

}  // namespace

std::unique_ptr<controllers::Controller> make_gateway_controller(controllers::Context context) {
  return std::make_unique<GatewayController>(context);
}

}  // namespace skiff::ingress
