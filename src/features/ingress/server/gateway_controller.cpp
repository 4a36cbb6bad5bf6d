// The Gateway API controller: installs the built-in CRDs unless others exist, and writes
// statuses. The nodes serve the routes.
#include "config/gateway_informers.hpp"
#include "server/controllers.hpp"
#include "server/gateway_crds.hpp"
#include "server/unsupported_reporter.hpp"
#include "skiff/api/helpers/condition_updates.hpp"
#include "skiff/base/text.hpp"
#include "skiff/controllers/node_addresses.hpp"
#include "skiff/http/tls.hpp"
#include "skiff/pki/keys.hpp"
#include "skiff/wellknown/gateway_crds.hpp"

namespace skiff::ingress {
namespace {

using api::ObjectPtr;
using client::Informer;
using client::Outcome;
using client::Ref;
using client::WorkQueue;
using controllers::Context;
namespace resources = client::resources;

class GatewayController final : public controllers::Controller, public client::Reconciler {
 public:
  explicit GatewayController(Context context)
      : context_(context),
        informers_(context.env, *context.client),
        optional_informers_(context.env, *context.client),
        nodes_(context.informers->get(resources::kNodes)),
        known_(GatewayInformers::get(informers_, optional_informers_,
                                     context.informers->get(resources::kNamespaces),
                                     context.informers->get(resources::kServices))) {}

  std::string_view name() const override { return "gateway"; }

  void start(TaskGroup& group) override { group.spawn("gateway", begin(&group)); }

  // These objects depend on each other and are few, so they share one queue key.
  void watch(WorkQueue& queue) override {
    const auto enqueue = [this, &queue](const ObjectPtr& before, const ObjectPtr& now) {
      if (!now) unsupported_.forget(*before);
      const bool same = before && now && (*before)["spec"] == (*now)["spec"] &&
                        before->labels() == now->labels() && before->deleting() == now->deleting();
      if (!same) queue.add({"", kGatewayClass});
    };
    for (Informer* i :
         {&known_.classes, &known_.gateways, &known_.routes, &known_.grpc_routes, &known_.grants})
      i->add_handler(enqueue);
    const auto beside = [this, enqueue](const ObjectPtr& before, const ObjectPtr& now) {
      if (!known_.gateways.all().empty()) enqueue(before, now);
    };
    for (Informer* i : {&known_.services, &known_.namespaces}) i->add_handler(beside);
    controllers::watch_node_addresses(nodes_, [this, &queue](Duration delay) {
      if (!known_.gateways.all().empty()) queue.add_after({"", kGatewayClass}, delay);
    });
    queue.add({"", kGatewayClass});
  }

  Task<Result<Outcome>> reconcile(NamespacedName /*key*/) override;

 private:
  Task<void> begin(TaskGroup* group);
  Task<Result<void>> install(Value definition) const;
  Task<bool> is_served(Ref ref) const;
  Task<Result<void>> make_class(Outcome* outcome);
  Task<void> inspect_certificates();
  GatewayInputs world() const;
  Value addresses() const;
  void set(Value& conditions_of, const Conditions& verdicts, const api::Object& object) const;
  Value status_of(const api::Object& gateway, const GatewayResult& verdict) const;
  Value status_of(const api::Object& route, const std::vector<ParentResult>& verdicts) const;
  Task<Result<void>> store(Informer* cache, Ref ref, ObjectPtr object, Value status,
                           Outcome* outcome);

  Context context_;
  client::InformerFactory informers_;  // separate: the CRDs may be installed later
  client::InformerFactory optional_informers_;
  client::TypedInformer<corev1::Node> nodes_;
  GatewayInformers known_;
  UnsupportedReporter unsupported_{context_.events};
  std::map<NamespacedName, std::string> certificates_;  // certificate errors
};

Task<bool> GatewayController::is_served(Ref ref) const {
  client::ListOptions one;
  one.limit = 1;
  const auto listed = co_await context_.client->list(std::move(ref), std::move(one));
  co_return listed.has_value();
}

// Also updates a CRD that an earlier version installed, whose schema may prune access restrictions.
Task<Result<void>> GatewayController::install(Value definition) const {
  const Ref& definitions = resources::kCustomResourceDefinitions;
  const auto created = co_await context_.client->create(definitions, definition);
  if (created) co_return Result<void>();
  if (created.error().code != Code::already_exists) co_return created.error();
  const Ref ref = definitions.of(definition);
  SKIFF_CO_TRY(const ObjectPtr existing, co_await context_.client->get(ref));
  const Value& versions = definition["spec"]["versions"];
  if (!wellknown::is_builtin_gateway_crd(existing->root()) ||
      (*existing)["spec"]["versions"] == versions) {
    co_return Result<void>();
  }
  Value next = existing->root();
  next.member("spec").set("versions", versions);
  const auto updated = co_await context_.client->update(ref, std::move(next));
  if (!updated) co_return updated.error();
  co_return Result<void>();
}

// A rejection by admission is permanent. Other errors are temporary.
bool is_rejection(const Error& error) {
  return error.code == Code::forbidden || error.code == Code::invalid ||
         error.code == Code::bad_request;
}

Task<void> GatewayController::begin(TaskGroup* group) {
  constexpr Duration kPause = 200ms;
  for (const api::Document<Crd>& crd : gateway_crds()) {
    const Value& definition = crd.json();
    Result<void> done = co_await install(definition);
    for (Duration pause = kPause; !done && !is_rejection(done.error());) {
      co_await context_.env.clock->sleep_for(pause);
      pause = std::min<Duration>(pause * 2, 1min);
      done = co_await install(definition);
    }
    if (!done) {
      log::warn("controllers", "failed to install Gateway API CRD", {{"error", done.error()}});
    }
  }
  const std::vector<Ref> needed = {gateway_kind("gatewayclasses"), gateway_kind("gateways"),
                                   gateway_kind("httproutes"),
                                   gateway_kind("referencegrants", "v1beta1")};
  for (const Ref& ref : needed) {
    Duration pause = kPause;
    while (!co_await is_served(ref)) {
      co_await context_.env.clock->sleep_for(pause);
      pause = std::min<Duration>(pause * 2, 1min);
    }
  }
  for (Informer* i : {&known_.services, &known_.namespaces, &nodes_.untyped()})
    co_await i->wait_synced();
  client::LoopOptions options;
  options.workers = 1;
  client::run_reconciler(context_.env, *group, *this, informers_, options);
  informers_.start(*group);
  optional_informers_.start(*group);
}

GatewayInputs GatewayController::world() const {
  GatewayInputs world = known_.world();
  world.certificate_problem = [this](const NamespacedName& key) {
    const auto known = certificates_.find(key);
    return known == certificates_.end() ? std::string() : known->second;
  };
  return world;
}

Task<void> GatewayController::inspect_certificates() {
  certificates_.clear();
  for (const ObjectPtr& gateway : oldest_first(known_.gateways)) {
    for (const Value& listener : (*gateway)["spec"]["listeners"].items()) {
      for (const Value& ref : listener["tls"]["certificateRefs"].items()) {
        const std::string& ns = ref["namespace"].as_string();
        const NamespacedName key{ns.empty() ? gateway->ns() : ns, ref["name"].as_string()};
        if (!certificates_.try_emplace(key).second) continue;
        co_await yield();  // an in-process client does not have to suspend
        const auto secret = co_await context_.client->get(resources::kSecrets.at(key));
        if (!secret) {
          certificates_[key] = "Secret not found";
          continue;
        }
        const auto crt = base64_decode((**secret)["data"]["tls.crt"].as_string());
        const auto pem = base64_decode((**secret)["data"]["tls.key"].as_string());
        http::TlsIdentity identity;
        if (crt) identity.certificate_pem = *crt;
        if (pem) identity.key_pem = *pem;
        const auto usable = http::check_identity(identity);
        if (!usable) certificates_[key] = usable.error().message;
      }
    }
  }
}

void GatewayController::set(Value& status, const Conditions& verdicts,
                            const api::Object& object) const {
  for (const Condition& v : verdicts) {
    api::set_condition(api::StructEditor(status),
                       {v.type, v.good ? "True" : "False", v.reason, v.message},
                       context_.env.clock->wall());
  }
  for (Value& condition : status.member("conditions").mutable_items()) {
    condition.set("observedGeneration", object.generation());
  }
}

Value GatewayController::addresses() const {
  Value out = Value::array();
  const Value status = controllers::node_addresses(nodes_).release();
  for (const Value& i : status["ingress"].items()) {
    if (out.size() == 16) break;  // the CRD's limit
    out.push_back(Value::object({{"type", "IPAddress"}, {"value", i["ip"]}}));
  }
  return out;
}

Value GatewayController::status_of(const api::Object& gateway, const GatewayResult& verdict) const {
  Value status = gateway["status"];
  set(status, verdict.conditions, gateway);
  status.set("addresses", addresses());
  const Value before = status["listeners"];
  Value listeners = Value::array();
  for (const ListenerResult& l : verdict.listeners) {
    Value one = Value::object({{"name", l.name}});
    for (const Value& old : before.items()) {
      if (old["name"].as_string() == l.name) one.set("conditions", old["conditions"]);
    }
    set(one, l.conditions, gateway);
    one.set("attachedRoutes", l.routes);
    Value kinds = Value::array();
    for (const std::string& k : l.kinds) {
      kinds.push_back(Value::object({{"group", kGatewayGroup}, {"kind", k}}));
    }
    one.set("supportedKinds", std::move(kinds));
    listeners.push_back(std::move(one));
  }
  status.set("listeners", std::move(listeners));
  return status;
}

Value GatewayController::status_of(const api::Object& route,
                                   const std::vector<ParentResult>& verdicts) const {
  Value status = Value::object();
  Value parents = Value::array();
  const Value& before = route["status"]["parents"];
  for (const Value& old : before.items()) {
    if (old["controllerName"].as_string() != kGatewayController) parents.push_back(old);
  }
  for (const ParentResult& v : verdicts) {
    Value one = Value::object({{"parentRef", v.parent}, {"controllerName", kGatewayController}});
    for (const Value& old : before.items()) {
      const bool same =
          old["controllerName"].as_string() == kGatewayController && old["parentRef"] == v.parent;
      if (same) one.set("conditions", old["conditions"]);
    }
    set(one, v.conditions, route);
    parents.push_back(std::move(one));
  }
  status.set("parents", std::move(parents));
  return status;
}

Task<Result<void>> GatewayController::store(Informer* cache, Ref ref, ObjectPtr object,
                                            Value status, Outcome* outcome) {
  if (status == (*object)["status"]) co_return Result<void>{};
  Value document = object->root();
  document.set("status", std::move(status));
  const Ref at = ref.at(object->key()).sub("status");
  const auto written = co_await context_.client->update(at, std::move(document));
  if (written) outcome->wrote(*cache, **written);
  if (written || written.error().code == Code::not_found) co_return Result<void>{};
  co_return written.error();
}

Task<Result<void>> GatewayController::make_class(Outcome* outcome) {
  if (known_.classes.get("", kGatewayClass)) co_return Result<void>{};
  Value document =
      Value::object({{"apiVersion", std::string(kGatewayGroup) + "/v1"}, {"kind", "GatewayClass"}});
  document.set("metadata", Value::object({{"name", kGatewayClass}}));
  document.set("spec", Value::object({{"controllerName", kGatewayController}}));
  const Ref ref = gateway_kind("gatewayclasses");
  const auto created = co_await context_.client->create(ref, std::move(document));
  if (!created) co_return created.error();
  outcome->wrote(known_.classes, **created);
  co_return Result<void>{};
}

Task<Result<Outcome>> GatewayController::reconcile(NamespacedName /*key*/) {
  Outcome outcome;
  SKIFF_CO_CHECK(co_await make_class(&outcome));
  co_await inspect_certificates();
  for (const ObjectPtr& one : oldest_first(known_.classes)) {
    if ((*one)["spec"]["controllerName"].as_string() != kGatewayController) continue;
    Value status = (*one)["status"];
    const Conditions accepted = {
        {"Accepted", true, "Accepted", "Handled by the built-in ingress proxy"}};
    set(status, accepted, *one);
    SKIFF_CO_CHECK(co_await store(&known_.classes, gateway_kind("gatewayclasses"), one,
                                  std::move(status), &outcome));
  }
  const GatewayInputs inputs = world();
  Task<GatewayResults> evaluating = evaluate_gateways(inputs);
  const GatewayResults verdicts = co_await std::move(evaluating);
  for (const auto& [key, verdict] : verdicts.gateways) {
    const ObjectPtr gateway = known_.gateways.get(key);
    if (!gateway) continue;  // deleted while an earlier status was being written
    unsupported_.report(*gateway, unsupported_in_gateway(gateway->root()));
    Value status = status_of(*gateway, verdict);
    SKIFF_CO_CHECK(co_await store(&known_.gateways, gateway_kind("gateways"), gateway,
                                  std::move(status), &outcome));
  }
  for (const ObjectPtr& route : inputs.routes) {
    co_await yield();  // an unchanged status is not written
    const auto found = verdicts.routes.find(route_name(*route));
    const bool ever = !(*route)["status"]["parents"].empty();
    if (found == verdicts.routes.end() && !ever) continue;
    if (found != verdicts.routes.end()) {
      unsupported_.report(*route, unsupported_in_http_route(route->root()));
    }
    static const std::vector<ParentResult> none;
    Value status = status_of(*route, found == verdicts.routes.end() ? none : found->second);
    const bool grpc = (*route)["kind"].as_string() == "GRPCRoute";
    Informer* cache = grpc ? &known_.grpc_routes : &known_.routes;
    const Ref ref = gateway_kind(grpc ? "grpcroutes" : "httproutes");
    SKIFF_CO_CHECK(co_await store(cache, ref, route, std::move(status), &outcome));
  }
  // Secrets are read, not watched: there may be many, and few are certificates.
  if (!certificates_.empty()) outcome.requeue_after = 15s;
  co_return outcome;
}

}  // namespace

std::unique_ptr<controllers::Controller> make_gateway_controller(Context context) {
  return std::make_unique<GatewayController>(context);
}

}  // namespace skiff::ingress
