#include "restore_writes.hpp"

#include "restore_reads.hpp"
#include "restore_volumes.hpp"
#include "skiff/api/editors/core.hpp"
#include "undo_admission.hpp"

namespace skiff::history {
namespace {

using api::Value;

// Whether the path of one of the error's causes contains `field`.
bool names_field(const Error& error, std::string_view field) {
  return error.details && std::ranges::any_of(error.details->causes, [&](const Cause& cause) {
           return cause.field.find(field) != std::string::npos;
         });
}

Task<Result<void>> recreate(Session* s, const RestoreStep* step, client::Ref ref,
                            client::WriteOptions options) {
  SKIFF_CO_CHECK(co_await rebind_volume(s, step, options.dry_run));
  client::Ref place = ref;
  place.name.clear();
  Value document = step->document;
  auto done = co_await s->client.create(place, std::move(document), options);
  Value other = step->document;
  for (int attempt = 0; attempt < 2 && !done && done.error().code == Code::invalid; ++attempt) {
    // If an address or node port is now in use, let the cluster allocate another.
    if (names_field(done.error(), "clusterIP")) {
      const auto spec = api::edit<api::corev1::Service>(other).spec();
      spec.clear_cluster_ip();
      spec.clear_cluster_ips();
    } else if (names_field(done.error(), "nodePort")) {
      const auto spec = api::edit<api::corev1::Service>(other).spec();
      for (const auto port : spec.ports().items()) port.clear_node_port();
    } else {
      break;
    }
    done = co_await s->client.create(place, other, options);
  }
  if (done) co_return Result<void>();
  if (done.error().code == Code::already_exists) {
    // It was created concurrently, e.g. a new namespace's ServiceAccount by a controller. That is
    // fine if the object is the same.
    const auto there = co_await read_document(s, client::path_of(ref));
    const bool same = there && !there->is_null() &&
                      equal_ignoring_volatile(*step->resource, step->document, *there);
    if (same) co_return Result<void>();
    // A new namespace gets this one from a controller, without the user's changes to it.
    const bool automatic = step->resource->is("", "serviceaccounts") && step->name == "default";
    if (automatic && there && !there->is_null()) {
      Value merged = restored(*step->resource, step->document, *there);
      done = co_await s->client.update(ref, std::move(merged), options);
      if (done) co_return Result<void>();
    }
  }
  co_return done.error();
}

// Replaces or deletes the inspected object. Concurrent status-only changes are not conflicts.
Task<Result<void>> write_over(Session* s, const RestoreStep* step, client::Ref ref,
                              client::WriteOptions options) {
  const bool removes = step->type == RestoreStep::Type::remove;
  const Value seen = removes ? step->document : step->before;
  Value now = seen;
  for (int attempt = 1;; ++attempt) {
    Result<client::ObjectPtr> done = Error{};
    if (removes) {
      client::DeleteOptions gone;
      gone.propagation_policy = "Background";
      gone.uid = step->uid;
      gone.resource_version = api::ObjectView(now).resource_version();
      gone.dry_run = options.dry_run;
      done = co_await s->client.remove(ref, gone);
    } else {
      Value document = restored(*step->resource, step->document, now);
      done = co_await s->client.update(ref, std::move(document), options);
    }
    if (done) co_return Result<void>();
    if (done.error().code != Code::conflict || attempt == kMaxUndoAttempts) co_return done.error();
    SKIFF_CO_TRY(now, co_await read_document(s, client::path_of(ref)));
    const bool same = api::ObjectView(now).uid() == api::ObjectView(seen).uid() &&
                      equal_ignoring_volatile(*step->resource, seen, now);
    if (!same) co_return done.error();
  }
}

}  // namespace

Task<Result<void>> perform(Session* s, const RestoreStep* step, bool dry_run,
                           std::int64_t dry_run_revision) {
  client::Ref ref = s->ref_of(*step->resource, step->name);
  ref.ns = step->resource->namespaced ? step->ns : "";
  client::WriteOptions options;
  options.dry_run = dry_run;
  options.field_manager =
      dry_run_revision > 0 ? undo_trial_manager(dry_run_revision) : std::string(kUndoManager);
  Result<void> done;
  if (step->type == RestoreStep::Type::create) {
    done = co_await recreate(s, step, ref, options);
  } else {
    done = co_await write_over(s, step, ref, options);
  }
  if (done) co_return Result<void>();
  Error e = done.error();
  if (e.code == Code::conflict || e.code == Code::already_exists) {
    e.message = "skipped because it was modified concurrently; check skiff history and retry (" +
                e.message + ")";
  }
  co_return annotate(std::move(e), display_name(*step->resource, step->name));
}

}  // namespace skiff::history
