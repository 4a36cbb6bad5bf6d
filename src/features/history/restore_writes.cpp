#include "restore_writes.hpp"

#include "restore_reads.hpp"
#include "restore_volumes.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/api/editors/meta.hpp"
#include "undo_admission.hpp"

namespace skiff::history {
namespace {

using api::Value;

// Whether the path of one of the error's causes contains `field`.
bool has_cause_at(const Error& error, std::string_view field) {
  return error.details && std::ranges::any_of(error.details->causes, [&](const Cause& cause) {
           return cause.field.find(field) != std::string::npos;
         });
}

Task<Result<Value>> recreate(Session* s, const RestoreStep* step, client::Ref ref,
                             client::WriteOptions options) {
  SKIFF_CO_CHECK(co_await rebind_volume(s, step, options.dry_run));
  client::Ref collection = ref;
  collection.name.clear();
  auto result = co_await s->client.create(collection, step->document, options);
  Value reallocated = step->document;
  for (int attempt = 0; attempt < 2 && !result && result.error().code == Code::invalid; ++attempt) {
    // If an address or node port is now in use, let the cluster allocate another.
    if (has_cause_at(result.error(), "clusterIP")) {
      const auto spec = api::edit<api::corev1::Service>(reallocated).spec();
      spec.clear_cluster_ip();
      spec.clear_cluster_ips();
    } else if (has_cause_at(result.error(), "nodePort")) {
      const auto spec = api::edit<api::corev1::Service>(reallocated).spec();
      for (const auto port : spec.ports().items()) port.clear_node_port();
    } else {
      break;
    }
    result = co_await s->client.create(collection, reallocated, options);
  }
  if (result) co_return (*result)->root();
  if (result.error().code == Code::already_exists) {
    // It was created concurrently, e.g. a new namespace's ServiceAccount by a controller. That is
    // fine if the object is the same.
    const auto existing = co_await read_document(s, client::path_of(ref));
    const bool same = existing && !existing->is_null() &&
                      equal_in_restorable_fields(*step->resource, step->document, *existing);
    if (same) co_return Value();
    // A new namespace gets this one from a controller, without the user's changes to it.
    const bool is_default_account =
        step->resource->is("", "serviceaccounts") && step->name == "default";
    if (is_default_account && existing && !existing->is_null()) {
      Value merged = document_for_update(*step->resource, step->document, *existing);
      result = co_await s->client.update(ref, std::move(merged), options);
      if (result) co_return Value();
    }
  }
  co_return result.error();
}

// Replaces or deletes the inspected object. Concurrent status-only changes are not conflicts.
Task<Result<Value>> update_or_delete(Session* s, const RestoreStep* step, client::Ref ref,
                                     client::WriteOptions options) {
  const bool removes = step->type == RestoreStep::Type::remove;
  const Value inspected = removes ? step->document : step->before;
  Value live = inspected;
  for (int attempt = 1;; ++attempt) {
    Result<client::ObjectPtr> result = Error{};
    if (removes) {
      result = co_await s->client.remove(
          ref, {.propagation_policy = "Background",
                .uid = api::ObjectView(inspected).uid(),
                .resource_version = api::ObjectView(live).resource_version(),
                .dry_run = options.dry_run});
    } else {
      Value document = document_for_update(*step->resource, step->document, live);
      if (step->sets_owners) {
        api::edit<api::metav1::PartialObjectMetadata>(document).metadata().set_owner_references(
            if_set(api::object_meta(step->document).owner_references()));
      }
      result = co_await s->client.update(ref, std::move(document), options);
    }
    if (result) co_return removes ? inspected : (*result)->root();
    if (result.error().code != Code::conflict || attempt == kMaxUndoAttempts)
      co_return result.error();
    SKIFF_CO_TRY(live, co_await read_document(s, client::path_of(ref)));
    const bool same = api::ObjectView(live).uid() == api::ObjectView(inspected).uid() &&
                      equal_in_restorable_fields(*step->resource, inspected, live);
    if (!same) co_return result.error();
  }
}

}  // namespace

client::Ref ref_of_step(const Session& s, const RestoreStep& step) {
  client::Ref ref = s.ref_of(*step.resource, step.name);
  ref.ns = step.resource->namespaced ? step.ns : "";
  return ref;
}

Task<Result<Value>> apply_step(Session* s, const RestoreStep* step, bool dry_run,
                               std::int64_t revision) {
  const std::string manager = revision > 0 ? undo_manager(revision) : std::string(kUndoManager);
  const auto write = step->type == RestoreStep::Type::create ? recreate : update_or_delete;
  Result<Value> result = co_await write(s, step, ref_of_step(*s, *step), {dry_run, manager});
  if (result) co_return result;
  Error e = result.error();
  if (e.code == Code::conflict || e.code == Code::already_exists) {
    e.message = "it was modified concurrently; check skiff history and retry (" + e.message + ")";
  }
  co_return annotate(std::move(e), shown_name(*step->resource, step->name));
}

}  // namespace skiff::history
