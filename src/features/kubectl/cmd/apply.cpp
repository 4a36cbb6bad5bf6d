// kubectl apply and delete.

#include "output.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/patch.hpp"
#include "skiff/lib/base/print.hpp"
#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

using api::ObjectPtr;
using api::Value;
using api::metav1::PartialObjectMetadata;

// Computes the three-way patch for `live`, preserving fields set by others.
Result<Value> three_way_patch(const Session& s, const api::Resource& r, const Value& modified,
                              const api::Object& live) {
  const auto& last_applied = live.annotations()[kLastApplied].as_string();
  Value original = Value::object();
  if (!last_applied.empty()) {
    SKIFF_TRY(original, api::parse_json(last_applied));
    original = with_last_applied(s, std::move(original));
  }
  if (r.type == nullptr) return api::create_three_way_merge_patch(original, modified, live.root());
  return api::create_three_way_strategic_patch(*r.type, original, modified, live.root());
}

Task<Result<Applied>> server_side_apply(Session* s, client::Ref ref, Value object) {
  client::WriteOptions options = write_options(*s, "kubectl");
  options.force = s->request.options.force_conflicts;
  SKIFF_CO_TRY(Value applied, co_await write_object(s, http::Method::patch, ref, std::move(object),
                                                    options, "application/apply-patch+yaml"));
  co_return Applied{"serverside-applied", std::move(applied)};
}

}  // namespace

// The text is what kubectl writes, so that neither program sees a change in the other's annotation.
// `diff` leaves the annotation as it is.
Value with_last_applied(const Session& s, Value object) {
  const auto metadata = api::edit<PartialObjectMetadata>(object).metadata();
  metadata.annotations().erase(kLastApplied);
  // As in kubectl, the recorded object always has the map, even if it is empty.
  const Value empty = Value::object();
  if (!metadata.view().annotations().is_set())
    metadata.set_annotations(api::MapView<std::string>(empty));
  if (s.request.verb != "diff") metadata.annotations().set(kLastApplied, go_json(object) + "\n");
  return object;
}

Task<Result<Applied>> apply_one(Session* s, Value object) {
  const api::Resource& r = *resource_of(*s, object);
  if (r.namespaced && api::ObjectView(object).ns().empty()) {
    api::edit<PartialObjectMetadata>(object).metadata().set_namespace(s->ns);
  }
  const client::Ref ref = ref_for(*s, r, object);
  if (s->request.options.server_side) {
    co_return co_await server_side_apply(s, ref, std::move(object));
  }
  const client::WriteOptions options = write_options(*s, "kubectl-client-side-apply");
  const bool is_client_dry_run = s->request.dry_run == DryRun::client;
  Applied out{.object = with_last_applied(*s, object)};
  const Result<ObjectPtr> live = co_await s->client.get(ref);
  if (!live) {
    if (live.error().code != Code::not_found) co_return live.error();
    out.operation = "created";
    if (is_client_dry_run) co_return out;
    client::Ref collection = ref;
    collection.name.clear();
    SKIFF_CO_TRY(out.object,
                 co_await write_object(s, http::Method::post, collection, out.object, options));
    co_return out;
  }
  SKIFF_CO_TRY(Value patch, three_way_patch(*s, r, out.object, **live));
  out.object = (*live)->root();
  out.operation = patch.empty() ? "unchanged" : "configured";
  if (patch.empty() || is_client_dry_run) co_return out;
  const char* type =
      r.type == nullptr ? "application/merge-patch+json" : "application/strategic-merge-patch+json";
  SKIFF_CO_TRY(out.object,
               co_await write_object(s, http::Method::patch, ref, std::move(patch), options, type));
  if (api::ObjectView(out.object).resource_version() == (*live)->resource_version()) {
    out.operation = "unchanged";
  }
  co_return out;
}

namespace {

Task<Result<ObjectPtr>> delete_one(Session* s, const api::Resource* r, client::Ref ref) {
  client::DeleteOptions options;
  if (s->request.options.now) options.grace_period_seconds = 1;
  if (s->request.grace_period >= 0) options.grace_period_seconds = s->request.grace_period;
  if (s->request.grace_period == 0) options.grace_period_seconds = 1;  // 0 requires --force
  if (s->request.force) options.grace_period_seconds = 0;
  options.propagation_policy = s->request.options.cascade;
  options.dry_run = s->request.dry_run == DryRun::server;
  const bool is_client_dry_run = s->request.dry_run == DryRun::client;
  SKIFF_CO_TRY(const ObjectPtr deleted,
               co_await (is_client_dry_run ? s->client.get(ref) : s->client.remove(ref, options)));
  if (s->request.output == "name") {
    print_out("{}\n", display_name(*r, ref.name));
  } else {
    print_out("{} \"{}\" {}{}{}\n", display_name(*r, "").substr(0, display_name(*r, "").size() - 1),
              ref.name, s->request.force ? "force deleted" : "deleted",
              r->namespaced ? " from " + ref.ns + " namespace" : "", dry_run_suffix(s->request));
  }
  co_return deleted;
}

}  // namespace

Task<Result<void>> wait_for_deletion(Session* s, client::Ref ref, std::string uid,
                                     TimePoint deadline) {
  for (;;) {
    const Result<ObjectPtr> current = co_await s->client.get(ref);
    if (!current) co_return ignore_error(Code::not_found, current);
    if ((*current)->uid() != uid) co_return Result<void>();
    if (s->env.clock->now() >= deadline) {
      co_return bad_request("timed out waiting for the condition on " + ref.resource + "/" +
                            ref.name);
    }
    co_await s->env.clock->sleep_for(100ms);
  }
}

Task<Result<int>> run_apply(Session* s) {
  if (s->request.files.empty()) co_return Error{Code::bad_request, "must specify one of -f and -k"};
  SKIFF_CO_TRY(std::vector<Value> objects, co_await find_manifests(s));
  for (Value& object : objects) {
    const api::Resource& r = *resource_of(*s, object);
    const auto result = co_await apply_one(s, std::move(object));
    if (result) {
      print_result(*s, r, result->object, result->operation);
    } else {
      s->report_error(result.error());
    }
  }
  co_return 0;
}

Task<Result<int>> run_delete(Session* s) {
  SKIFF_CO_TRY(const auto targets, co_await name_targets(s, s->request.arguments));
  if (s->request.force && !targets.empty()) {
    print_err("Warning: Immediate deletion does not wait for the containers to stop.\n");
  }
  // Delete everything before waiting: one object's finalizer may wait for another's deletion.
  const bool waits = s->request.wait && s->request.dry_run == DryRun::none && !s->request.force;
  std::vector<std::pair<client::Ref, std::string>> pending;
  for (const auto& [resource, ref, object] : targets) {
    const Result<ObjectPtr> result = co_await delete_one(s, resource, ref);
    if (result && waits) pending.emplace_back(ref, (*result)->uid());
    if (result || (s->request.ignore_not_found && result.error().code == Code::not_found)) continue;
    s->report_error(result.error());
  }
  const TimePoint deadline = s->deadline();
  for (const auto& [ref, uid] : pending) {
    const Result<void> gone = co_await wait_for_deletion(s, ref, uid, deadline);
    if (!gone) s->report_error(gone.error());
  }
  if (targets.empty()) print_out("No resources found\n");
  co_return 0;
}

}  // namespace skiff::kubectl
