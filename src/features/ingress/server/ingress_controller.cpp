// Maintains the built-in IngressClass and publishes the node addresses in Ingress status. Every
// node that can open its ports serves every Ingress.
#include "config/credentials.hpp"
#include "server/extensions.hpp"
#include "server/unsupported_reporter.hpp"
#include "skiff/api/controller/helpers.hpp"
#include "skiff/api/controller/node_addresses.hpp"
#include "skiff/api/editors/networking.hpp"
#include "skiff/api/wellknown/forwarded_ports.hpp"
#include "skiff/api/wellknown/node_metadata.hpp"
#include "skiff/features/ingress/proxy_ports.hpp"

namespace skiff::ingress {
namespace {

using client::Outcome;

constexpr const char* kIsDefaultClass = "ingressclass.kubernetes.io/is-default-class";
// On the built-in class, while it has left the default to another controller.
constexpr const char* kWasDefaultClass = "skiff.io/was-default-class";
// Secrets are read, not watched: there may be many, and few belong to Ingresses.
constexpr Duration kSecretCheckPeriod = 30s;

bool is_local_server(corev1::Node node) {
  return wellknown::is_server_node(node) && node.labels().contains(wellknown::kLocalCluster);
}

class IngressController final : public controllers::LoopController {
 public:
  explicit IngressController(controllers::Context context)
      : LoopController(context, "ingress"),
        secrets_(*context.client),
        unsupported_(context.events) {
    enqueue({"", kIngressClass});
    watches(classes_, controllers::to_key({"", kIngressClass}));
    watches(nodes_, controllers::to_key({"", kIngressClass}),
            controllers::when::differs(is_local_server));
    watches(classes_, [this](auto) { return ingresses_.all(); });
    const auto warnings = [](auto service) { return unsupported_in_backend(service).warnings(); };
    watches<corev1::Service>([this](auto service) { return ingresses_.in_namespace(service.ns()); },
                             controllers::when::differs(warnings));
    on_delete(ingresses_, [this](auto ingress) { unsupported_.forget(ingress); });
    watches(
        nodes_, [this](auto) { return ingresses_.all(); },
        [](auto previous, auto current) {
          return controllers::affects_node_addresses(previous, current, kPortsAnnotation);
        },
        [this] { return controllers::batch_period(nodes_.size()); });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    if (key.ns.empty()) {
      SKIFF_CO_CHECK(co_await ensure_class(&outcome));
      co_return outcome;
    }
    const Ptr<networkingv1::Ingress> ingress = ingresses_.get(key);
    const auto controller_of = [this](const std::string& name) {
      return classes_.get("", name)->spec().controller();
    };
    if (!ingress || ingress->deleting() || !is_builtin_ingress(*ingress, controller_of))
      co_return outcome;
    SKIFF_CO_CHECK(co_await report_problems(ingress, &outcome));
    Document<networkingv1::IngressStatus> status(ingress->status());
    status.edit().set_load_balancer(addresses());
    if (status->load_balancer().ingress().empty()) report_closed_port(*ingress);
    SKIFF_CO_CHECK(co_await ingresses_.store_status(ingress, std::move(status), &outcome));
    co_return outcome;
  }

 private:
  Task<Result<void>> report_problems(Ptr<networkingv1::Ingress> ingress, Outcome* outcome) {
    const auto annotations = nginx::parse_annotations(*ingress);
    std::map<std::string, Ptr<corev1::Secret>> secrets;
    for (const std::string& name : annotations.secrets()) {
      const auto secret = co_await secrets_.get(NamespacedName{ingress->ns(), name});
      if (!secret && secret.error().code != Code::not_found) co_return secret.error();
      if (secret) secrets[name] = *secret;
      outcome->requeue_after = kSecretCheckPeriod;
    }
    const auto service_of = [&](const std::string& name) {
      return services_.get(ingress->ns(), name);
    };
    UnsupportedSettings settings = unsupported_with_backends(*ingress, service_of);
    const auto secret_named = [&](const std::string& name) { return secrets[name]; };
    load_credentials(annotations, secret_named, settings.invalid);
    // It may have been deleted meanwhile, and would then never be forgotten.
    if (ingresses_.get(ingress->key())) unsupported_.report(*ingress, settings);
    co_return Result<void>();
  }

  void report_closed_port(networkingv1::Ingress ingress) const {
    for (const auto& node : nodes_.all()) {
      for (const ProxyPort& port : proxy_ports(*node)) {
        if (!port.for_ingresses || port.error.empty()) continue;
        return event(ingress, "Warning", "PortNotAvailable",
                     "no address for this Ingress on " + node->name() + ": " + port.error);
      }
    }
  }

  Task<Result<void>> ensure_class(Outcome* outcome) {
    if (const auto present = classes_.get("", kIngressClass))
      co_return co_await yield_default(present, outcome);
    Document<networkingv1::IngressClass> builtin;
    builtin.edit().metadata().set_name(kIngressClass).annotations().set(kIsDefaultClass, "true");
    // As the newest default, it would take the place of the cluster's.
    for (const auto& other : classes_.all()) {
      if (other->annotations()[kIsDefaultClass] != "true") continue;
      builtin.edit().metadata().annotations().erase(kIsDefaultClass);
    }
    builtin.edit().spec().set_controller(kIngressController);
    SKIFF_CO_CHECK(co_await classes_.create(std::move(builtin), outcome));
    co_return Result<void>();
  }

  // kind has no class, so its controllers serve the Ingresses that name none. In a local cluster,
  // the built-in class is therefore the default only while there is no other controller. A user who
  // makes it the default again keeps it so.
  Task<Result<void>> yield_default(Ptr<networkingv1::IngressClass> builtin, Outcome* outcome) {
    const bool has_other = std::ranges::any_of(classes_.list(), [](const auto& other) {
      return other->spec().controller() != kIngressController;
    });
    const auto annotations = builtin->annotations();
    const bool yielded = annotations.contains(kWasDefaultClass);
    if (has_other == yielded || builtin->spec().controller() != kIngressController ||
        (has_other && annotations[kIsDefaultClass] != "true") ||
        std::ranges::none_of(nodes_.list(), [](const auto& n) { return is_local_server(*n); }))
      co_return Result<void>();
    SKIFF_CO_CHECK(co_await classes_.edit(builtin, outcome, [&](auto next) {
      next.metadata().annotations().erase(has_other ? kIsDefaultClass : kWasDefaultClass);
      next.metadata().annotations().set(has_other ? kWasDefaultClass : kIsDefaultClass, "true");
    }));
    co_return Result<void>();
  }

  // The same for every Ingress. The type has the fields of a Service's, except for ipMode.
  Document<networkingv1::IngressLoadBalancerStatus> addresses() const {
    const controllers::ExposedPort ports[] = {{"http", "TCP", 80}, {"https", "TCP", 443}};
    // Clients would reach the program that has the port.
    const auto serves = [](corev1::Node node) {
      return std::ranges::none_of(proxy_ports(node), [](const ProxyPort& port) {
        return port.for_ingresses && !port.error.empty();
      });
    };
    return Document<networkingv1::IngressLoadBalancerStatus>(
        controllers::node_addresses(nodes_, ports, serves).release());
  }

  client::CachedResource<networkingv1::Ingress> ingresses_ = reconciles<networkingv1::Ingress>();
  client::CachedResource<networkingv1::IngressClass> classes_ =
      resource<networkingv1::IngressClass>();
  client::TypedInformer<corev1::Node> nodes_ = resource<corev1::Node>();
  client::TypedInformer<corev1::Service> services_ = resource<corev1::Service>();
  client::Resource<corev1::Secret> secrets_;
  UnsupportedReporter unsupported_;
};

}  // namespace

std::unique_ptr<controllers::Controller> make_ingress_controller(controllers::Context context) {
  return std::make_unique<IngressController>(context);
}

}  // namespace skiff::ingress
