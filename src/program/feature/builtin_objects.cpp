#include "skiff/program/feature/builtin_objects.hpp"

#include <fmt/format.h>

#include "skiff/api/editors/core.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/api/wellknown/load_balancer.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff {
namespace {

using api::ObjectPtr;
using api::Value;
using client::Ref;

// A Service or an Ingress: their status.loadBalancer has the same shape.
using ServiceOrIngress = api::corev1::Service;

// Cloud providers use the same fields, under the names of their own managers.
Value without_builtin_balancer(const api::Object& object) {
  using wellknown::kLoadBalancerFinalizer;
  Value next = object.root();
  const Result<Value> full = api::parse_stored_json(object.json());  // root() omits managedFields
  if (!full) return next;
  const auto editor = api::edit<ServiceOrIngress>(next);
  for (const auto entry : ServiceOrIngress(*full).metadata().managed_fields()) {
    if (entry.manager() != "kube-controller-manager") continue;
    const Value& fields = entry.fields_v1();
    if (fields["f:status"]["f:loadBalancer"].has("f:ingress"))
      editor.status().set_load_balancer(api::Document<api::corev1::LoadBalancerStatus>());
    if (fields["f:metadata"]["f:finalizers"].has(fmt::format("v:\"{}\"", kLoadBalancerFinalizer)))
      editor.metadata().finalizers().erase_if(
          [](const auto& f) { return f == kLoadBalancerFinalizer; });
  }
  return next;
}

}  // namespace

Task<Result<void>> remove_builtin_object(client::Client* client, Ref ref,
                                         ObjectPredicate is_builtin) {
  const Result<ObjectPtr> object = co_await client->get(ref);
  if (!object && object.error().code != Code::not_found) co_return object.error();
  if (!object || !is_builtin(**object)) co_return Result<void>();
  SKIFF_CO_CHECK(co_await client->remove(
      ref, {.uid = (*object)->uid(), .resource_version = (*object)->resource_version()}));
  log::info("feature", "deleted an object of a built-in add-on",
            {{"kind", (*object)->kind()}, {"name", (*object)->name()}});
  co_return Result<void>();
}

Task<Result<void>> clear_load_balancer_addresses(client::Client* client, Ref resource) {
  SKIFF_CO_TRY(const client::List list, co_await client->list(resource, {}));
  for (const ObjectPtr& object : list.items) {
    Value next = without_builtin_balancer(*object);
    if (next == object->root()) continue;
    const Ref status = resource.at(object->key()).sub("status");
    SKIFF_CO_CHECK(co_await client->update(status, std::move(next)));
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
