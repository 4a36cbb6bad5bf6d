#include "server/builtins.hpp"

#include <algorithm>

#include "skiff/api/helpers/builtins.hpp"
#include "skiff/api/ingress_support.hpp"
#include "skiff/base/log.hpp"
#include "skiff/base/text.hpp"
#include "skiff/ingress/gateway_informers.hpp"

namespace skiff::app {
namespace builtins {

using api::ObjectPtr;
using api::Value;
using client::Ref;
using Predicate = std::function<bool(const api::Object&)>;

// Succeeds if the object does not exist.
Task<Result<void>> remove_if(client::Client* client, Ref ref, Predicate is_builtin) {
  const Result<ObjectPtr> object = co_await client->get(ref);
  if (!object && object.error().code != Code::not_found) co_return object.error();
  if (!object || !is_builtin(**object)) co_return Result<void>();
  client::DeleteOptions options;
  options.uid = (*object)->uid();
  options.resource_version = (*object)->resource_version();
  const Result<ObjectPtr> removed = co_await client->remove(ref, options);
  if (!removed) co_return removed.error();
  log::info("app", "deleted an object of a built-in add-on",
            {{"kind", (*object)->kind()}, {"name", (*object)->name()}});
  co_return Result<void>();
}

bool has_builtin_addresses(const api::Object& object) {
  if (object["status"]["loadBalancer"]["ingress"].empty()) return false;
  const Result<Value> full = api::parse_json(object.json());  // root() omits managedFields
  if (!full) return false;
  return std::ranges::any_of((*full)["metadata"]["managedFields"].items(), [](const Value& entry) {
    return entry["manager"].as_string() == "kube-controller-manager" &&
           entry["fieldsV1"]["f:status"]["f:loadBalancer"].has("f:ingress");
  });
}

// Clears the load balancer addresses that a built-in controller wrote.
Task<Result<void>> clear_addresses(client::Client* client, Ref resource) {
  const client::ListOptions all;
  SKIFF_CO_TRY(const client::List list, co_await client->list(resource, all));
  for (const ObjectPtr& object : list.items) {
    if (!has_builtin_addresses(*object)) continue;
    Value next = object->root();
    next.member("status").set("loadBalancer", Value::object());
    const Ref status = resource.at(object->key()).sub("status");
    const Result<ObjectPtr> written = co_await client->update(status, std::move(next));
    if (!written) co_return written.error();
  }
  co_return Result<void>();
}

Task<Result<void>> remove_ingress(client::Client* client) {
  const Ref classes{"networking.k8s.io", "v1", "ingressclasses"};
  const Ref ingresses{"networking.k8s.io", "v1", "ingresses"};
  const Ref ingress_class = classes.at("", api::kIngressClass);
  const Ref gateway_class = ingress::gateway_kind("gatewayclasses").at("", ingress::kGatewayClass);
  const Predicate is_builtin_class = [](const api::Object& o) {
    return o["spec"]["controller"].as_string() == api::kIngressController ||
           o["spec"]["controllerName"].as_string() == api::kGatewayController;
  };
  SKIFF_CO_CHECK(co_await remove_if(client, ingress_class, is_builtin_class));
  SKIFF_CO_CHECK(co_await remove_if(client, gateway_class, is_builtin_class));
  SKIFF_CO_CHECK(co_await clear_addresses(client, ingresses));
  // Deleting a CRD deletes its objects, so those in use stay.
  const Predicate is_builtin_crd = [](const api::Object& o) {
    return api::is_builtin_gateway_definition(o.root());
  };
  client::ListOptions one;
  one.limit = 1;
  const std::vector<Value> definitions = ingress::gateway_definitions();
  for (const Value& crd : definitions) {
    const Ref resource{crd["spec"]["group"].as_string(),
                       crd["spec"]["versions"][std::size_t{0}]["name"].as_string(),
                       crd["spec"]["names"]["plural"].as_string()};
    const Result<client::List> list = co_await client->list(resource, one);
    if (!list || !list->items.empty()) continue;
    const Ref ref = client::resources::kCustomResourceDefinitions.of(crd);
    SKIFF_CO_CHECK(co_await remove_if(client, ref, is_builtin_crd));
  }
  co_return Result<void>();
}

// Deletes the built-in Service unless it has the wanted address. Its controller recreates it.
Task<Result<void>> sync_dns(client::Client* client, std::string addresses) {
  const Ref slice_ref = client::resources::kEndpointSlices.at("kube-system", "kube-dns");
  const Result<ObjectPtr> slice = co_await client->get(slice_ref);
  if (!slice && slice.error().code != Code::not_found) co_return slice.error();
  if (!slice || (*slice)->labels()["endpointslice.kubernetes.io/managed-by"].as_string() !=
                    "cluster-dns-controller.skiff") {
    co_return Result<void>();
  }
  const std::string first(split(addresses, ',').front());
  const Predicate outdated_service = [first](const api::Object& o) {
    return o["spec"]["selector"].empty() && o["spec"]["clusterIP"].as_string() != first;
  };
  const Predicate outdated_slice = [first](const api::Object& o) {
    return o["endpoints"][std::size_t{0}]["addresses"][std::size_t{0}].as_string() != first;
  };
  const Ref service = client::resources::kServices.at("kube-system", "kube-dns");
  SKIFF_CO_CHECK(co_await remove_if(client, service, outdated_service));
  co_return co_await remove_if(client, slice_ref, outdated_slice);
}

// The provisioner keeps running without its class, so that existing volumes can be deleted.
Task<Result<void>> sync_storage_class(client::Client* client, bool enabled) {
  const Ref classes{"storage.k8s.io", "v1", "storageclasses"};
  Value document = api::local_path_class();
  const Ref ref = classes.of(document);
  const Predicate is_builtin = [](const api::Object& o) {
    return o["provisioner"].as_string() == api::kLocalPathProvisioner;
  };
  if (!enabled) co_return co_await remove_if(client, ref, is_builtin);
  Result<ObjectPtr> present = co_await client->get(ref);
  if (!present && present.error().code == Code::not_found) {
    present = co_await client->create(classes, std::move(document));
  }
  if (!present) co_return present.error();
  co_return Result<void>();
}

Task<Result<void>> sync_once(client::Client* client, const ServerOptions* options) {
  const bool storage = !options->disabled("local-storage");
  SKIFF_CO_CHECK(co_await sync_storage_class(client, storage));
  const std::string dns = options->cluster_dns();
  SKIFF_CO_CHECK(co_await sync_dns(client, dns));
  if (options->disabled("servicelb")) {
    SKIFF_CO_CHECK(co_await clear_addresses(client, client::resources::kServices));
  }
  if (options->disabled("ingress")) {
    SKIFF_CO_CHECK(co_await remove_ingress(client));
  }
  co_return Result<void>();
}

}  // namespace builtins

Task<void> sync_builtins(Env env, client::Client* client, const ServerOptions* options) {
  for (Duration delay = 1s;; delay = std::min<Duration>(delay * 2, 5min)) {
    const Result<void> done = co_await builtins::sync_once(client, options);
    if (done) co_return;
    log::warn("app", "failed to update the objects of built-in add-ons; retrying",
              {{"error", done.error()}});
    co_await env.clock->sleep_for(delay);
  }
}

}  // namespace skiff::app
