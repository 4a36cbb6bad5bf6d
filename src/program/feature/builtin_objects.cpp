#include "skiff/program/feature/builtin_objects.hpp"

#include <algorithm>

#include "skiff/api/editors/core.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff {
namespace {

using api::ObjectPtr;
using api::Value;
using client::Ref;

// A Service or an Ingress: their status.loadBalancer has the same shape.
using ServiceOrIngress = api::corev1::Service;

bool has_builtin_addresses(const api::Object& object) {
  if (ServiceOrIngress(object.root()).status().load_balancer().ingress().empty()) return false;
  const Result<Value> full = api::parse_json(object.json());  // root() omits managedFields
  if (!full) return false;
  return std::ranges::any_of(ServiceOrIngress(*full).metadata().managed_fields(), [](auto entry) {
    return entry.manager() == "kube-controller-manager" &&
           entry.fields_v1()["f:status"]["f:loadBalancer"].has("f:ingress");
  });
}

}  // namespace

Task<Result<void>> remove_builtin_object(client::Client* client, Ref ref,
                                         ObjectPredicate is_builtin) {
  const Result<ObjectPtr> object = co_await client->get(ref);
  if (!object && object.error().code != Code::not_found) co_return object.error();
  if (!object || !is_builtin(**object)) co_return Result<void>();
  client::DeleteOptions options;
  options.uid = (*object)->uid();
  options.resource_version = (*object)->resource_version();
  const Result<ObjectPtr> removed = co_await client->remove(ref, options);
  if (!removed) co_return removed.error();
  log::info("feature", "deleted an object of a built-in add-on",
            {{"kind", (*object)->kind()}, {"name", (*object)->name()}});
  co_return Result<void>();
}

Task<Result<void>> clear_load_balancer_addresses(client::Client* client, Ref resource) {
  const client::ListOptions all;
  SKIFF_CO_TRY(const client::List list, co_await client->list(resource, all));
  for (const ObjectPtr& object : list.items) {
    if (!has_builtin_addresses(*object)) continue;
    Value next = object->root();
    api::edit<ServiceOrIngress>(next).status().set_load_balancer(
        api::Document<api::corev1::LoadBalancerStatus>());
    const Ref status = resource.at(object->key()).sub("status");
    const Result<ObjectPtr> written = co_await client->update(status, std::move(next));
    if (!written) co_return written.error();
  }
  co_return Result<void>();
}

Task<void> retry_builtin_sync(Env env, std::function<Task<Result<void>>()> sync) {
  for (Backoff backoff(1s, 5min);;) {
    const Result<void> done = co_await sync();
    if (done) co_return;
    log::warn("feature", "failed to update the objects of built-in add-ons; retrying",
              {{"error", done.error()}});
    co_await env.clock->sleep_for(backoff.next());
  }
}

}  // namespace skiff
