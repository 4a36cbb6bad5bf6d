// Maintains the built-in IngressClass and publishes the node addresses in Ingress status. Every
// node serves every Ingress.
#include "config/credentials.hpp"
#include "server/controllers.hpp"
#include "server/unsupported_reporter.hpp"
#include "skiff/controllers/node_addresses.hpp"
#include "skiff/ingress/support.hpp"

namespace skiff::ingress {
namespace {

using api::ObjectPtr;
using client::Informer;
using client::Outcome;
using client::Ref;
using client::WorkQueue;
using controllers::Context;
namespace resources = client::resources;

const Ref kIngresses{"networking.k8s.io", "v1", "ingresses"};
const Ref kClasses{"networking.k8s.io", "v1", "ingressclasses"};
constexpr const char* kDefault = "ingressclass.kubernetes.io/is-default-class";
// Secrets are read, not watched: there may be many, and few belong to Ingresses.
constexpr Duration kSecretCheckPeriod = 30s;

Value class_document() {
  Value meta = Value::object({{"name", kIngressClass}});
  meta.set("annotations", Value::object({{kDefault, "true"}}));
  Value document =
      Value::object({{"apiVersion", "networking.k8s.io/v1"}, {"kind", "IngressClass"}});
  document.set("metadata", std::move(meta));
  document.set("spec", Value::object({{"controller", kIngressController}}));
  return document;
}

std::vector<std::string> warnings_for(const ObjectPtr& service) {
  return unsupported_in_backend(service ? service->root() : Value()).warnings();
}

class IngressController final : public controllers::LoopController {
 public:
  explicit IngressController(Context context)
      : LoopController(context),
        ingresses_(informer(kIngresses)),
        classes_(informer(kClasses)),
        nodes_(informer(resources::kNodes)),
        services_(informer(resources::kServices)),
        unsupported_(context.events) {}

  std::string_view name() const override { return "ingress"; }

  void watch(WorkQueue& queue) override {
    ingresses_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      if (!current) unsupported_.forget(*previous);
      if (current) queue.add(current->key());
    });
    const auto all = [this, &queue] {
      for (const auto& [key, ingress] : ingresses_.all()) queue.add(key);
    };
    classes_.add_handler([&queue, all](const ObjectPtr&, const ObjectPtr&) {
      queue.add({"", kIngressClass});
      all();
    });
    controllers::watch_node_addresses(nodes_, [this, &queue](Duration wait) {
      for (const auto& [key, ingress] : ingresses_.all()) queue.add_after(key, wait);
    });
    services_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      if (warnings_for(previous) == warnings_for(current)) return;
      const std::string& ns = (current ? current : previous)->ns();
      for (const ObjectPtr& ingress : ingresses_.in_namespace(ns)) queue.add(ingress->key());
    });
    queue.add({"", kIngressClass});
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    if (key.ns.empty()) co_return co_await ensure_class();
    Outcome outcome;
    const ObjectPtr ingress = ingresses_.get(key);
    if (!ingress || ingress->deleting()) co_return outcome;
    const auto controller_of = [this](std::string_view name) -> std::string_view {
      const ObjectPtr known = classes_.get("", std::string(name));
      if (!known) return "";
      return (*known)["spec"]["controller"].as_string();
    };
    if (!is_builtin_ingress(ingress->root(), controller_of)) co_return outcome;
    SKIFF_CO_CHECK(co_await report_problems(ingress, &outcome));
    Value status = (*ingress)["status"];
    status.set("loadBalancer", addresses());
    const Result<void> stored =
        co_await store_status(ingresses_, ingress, std::move(status), &outcome);
    if (!stored) co_return stored.error();
    co_return outcome;
  }

 private:
  Task<Result<void>> report_problems(ObjectPtr ingress, Outcome* outcome) {
    const auto annotations = nginx::parse_annotations(ingress->root());
    std::map<std::string, ObjectPtr> secrets;
    for (const std::string& name : annotations.secrets()) {
      const NamespacedName key{ingress->ns(), name};
      const auto secret = co_await context_.client->get(resources::kSecrets.at(key));
      if (!secret && secret.error().code != Code::not_found) co_return secret.error();
      if (secret) secrets[name] = *secret;
      outcome->requeue_after = kSecretCheckPeriod;
    }
    const auto service_of = [&](const std::string& name) {
      const ObjectPtr service = services_.get(ingress->ns(), name);
      return service ? service->root() : Value();
    };
    UnsupportedSettings settings = unsupported_with_backends(ingress->root(), service_of);
    const auto secret_named = [&](const std::string& name) { return secrets[name]; };
    load_credentials(annotations, secret_named, settings.invalid);
    // It may have been deleted meanwhile, and would then never be forgotten.
    if (ingresses_.get(ingress->key())) unsupported_.report(*ingress, settings);
    co_return Result<void>();
  }

  Task<Result<Outcome>> ensure_class() {
    Outcome outcome;
    if (classes_.get("", kIngressClass)) co_return outcome;
    Value document = class_document();
    const Result<ObjectPtr> created = co_await create(kClasses, std::move(document));
    if (!created) co_return created.error();
    outcome.wrote(classes_, **created);
    co_return outcome;
  }

  // status.loadBalancer of every Ingress.
  Value addresses() const {
    const controllers::ExposedPort ports[] = {{"http", "TCP", 80}, {"https", "TCP", 443}};
    return controllers::node_addresses(nodes_, ports).release();
  }

  Informer& ingresses_;
  Informer& classes_;
  client::TypedInformer<corev1::Node> nodes_;
  Informer& services_;
  UnsupportedReporter unsupported_;
};

}  // namespace

std::unique_ptr<controllers::Controller> make_ingress_controller(Context context) {
  return std::make_unique<IngressController>(context);
}

}  // namespace skiff::ingress
