// skiff undo: rolls an object or namespace back to an earlier state with new writes.
#include "commands.hpp"
#include "diff.hpp"
#include "restore.hpp"
#include "restore_owners.hpp"
#include "restore_volumes.hpp"
#include "restore_writes.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/views/apiextensions.hpp"
#include "skiff/api/views/rbac.hpp"
#include "skiff/api/wellknown/local_path.hpp"
#include "skiff/controlplane/apiserver/store_status.hpp"
#include "skiff/features/history/undo.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "undo_target.hpp"

namespace skiff::history {
namespace {

using api::ObjectView;
using api::Value;

// The text in which `skiff undo` says what it has done. Each report_ function appends to `report`.

// A step that has succeeded; for an update, with its differences.
void report_step(const RestoreStep& step, bool dry_run, UndoReport* report) {
  const char* verb = step.type == RestoreStep::Type::create   ? "recreated"
                     : step.type == RestoreStep::Type::update ? "restored"
                                                              : "deleted";
  const api::corev1::PersistentVolumeClaim claim(step.document);
  const bool with_data = step.type == RestoreStep::Type::create &&
                         step.resource->is("", "persistentvolumeclaims") &&
                         (!claim.spec().volume_name().empty() ||
                          claim.annotations().contains(wellknown::local_path::kRestoreFrom));
  report->text += display_name(*step.resource, step.name) + " " + verb +
                  (with_data ? " with its data" : "") + (dry_run ? " (dry run)\n" : "\n");
  ++report->changes;
  if (step.type != RestoreStep::Type::update) return;
  const bool secret = step.resource->is("", "secrets");
  const Value before = without_status_and_versions(step.before);
  const Value after = without_status_and_versions(step.document);
  report->text += diff_text(differences(before, after), secret);
}

// What is not restored. `unread` are the lines about resources that could not be read.
void report_omissions(const std::string& unread, const Omissions& omitted, std::int64_t revision,
                      UndoReport* report) {
  std::string& out = report->text;
  out += unread;
  std::string derived;
  for (const auto& [d, omission] : omitted.objects) {
    const std::string name = display_name(*d->resource, api::object_meta(d->object).name());
    switch (omission) {
      case Omission::derived:
        derived += (derived.empty() ? "" : ", ") + name;
        break;
      case Omission::controlled:
        out += fmt::format(
            "{} is not rolled back, because a controller manages it; undo it by name with "
            "--to-revision {}\n",
            name, revision);
        break;
      case Omission::finished_job:
        out += name + " is not recreated: it had finished, and would run again\n";
        break;
      case Omission::terminating:
        out += name + " is not restored: it is being deleted; retry once the deletion completes\n";
        break;
    }
  }
  if (!derived.empty()) out += "left to their controllers: " + derived + "\n";
}

// `lines` end with a newline. Does nothing if there are none.
void report_warning(const std::string& lines, UndoReport* report) {
  if (!lines.empty()) report->text += "warning: " + lines;
}

// Prints the rejections to stderr, and the rest to stdout.
void print_report(const UndoReport& report, const UndoOptions& options) {
  for (const std::string& rejection : report.rejections) {
    print_err("error: {}\n", rejection);
  }
  print_out("{}", report.text);
  if (report.changes == 0 && report.rejections.empty() && options.to_revision > 0) {
    print_out("--to-revision keeps the change with that revision; --before-revision reverts it\n");
  }
}

std::string compacted_message(std::int64_t revision, std::int64_t compacted) {
  return fmt::format("revision {} has been compacted{}", revision, missing_history_note(compacted));
}

// Explains a 410 response to a read at `revision`.
Task<Error> unreadable_revision(Session* s, std::int64_t revision) {
  const Result<Value> store = co_await read_document(s, "/skiff/v1/store");
  const auto status = api::decode_record<apiserver::StoreStatus>(store ? *store : Value());
  const std::int64_t oldest = status ? status->compacted : 0;
  if (revision < oldest) co_return bad_request(compacted_message(revision, oldest));
  co_return bad_request(
      fmt::format("failed to read revision {}: it has been compacted, or you lack permission for "
                  "the history subresource",
                  revision));
}

// Finds the data of the PVCs that `steps` recreate. Fails before anything is written if some of it
// is lost, unless the user has accepted that.
Task<Result<void>> plan_volumes(Session* s, UndoOptions options, std::span<RestoreStep> steps,
                                const Omissions* omitted, UndoReport* report) {
  std::string losses;
  for (const std::string& name : omitted->replaced_claims) {
    losses += "the data of persistentvolumeclaim/" + name +
              " cannot be restored: a newer claim has that name; delete it first\n";
  }
  for (RestoreStep& step : steps) {
    SKIFF_CO_TRY(const std::string reason, co_await plan_volume(s, &step));
    if (reason.empty()) continue;
    losses += "the data of " + display_name(*step.resource, step.name) +
              " cannot be restored: " + reason + "\n";
  }
  if (!losses.empty() && !options.allow_empty_volumes && !options.dry_run) {
    co_return bad_request(losses +
                          "Nothing was changed. To continue with empty volumes, run "
                          "skiff undo with --allow-empty-volumes");
  }
  report_warning(losses, report);
  co_return Result<void>();
}

// Returns the session's namespace as it was at `revision`, or an empty result if it exists.
Task<Result<ResourceObject>> deleted_namespace(Session* s, std::int64_t revision) {
  const api::Resource& r = *api::find_resource("", "v1", "namespaces");
  const std::string path = client::path_of(s->ref_of(r, s->ns));
  SKIFF_CO_TRY(const Value live, co_await read_document(s, path));
  if (ObjectView(live).deleting()) {
    co_return bad_request("namespace " + s->ns +
                          " is being deleted; retry once the deletion completes");
  }
  if (!live.is_null()) co_return ResourceObject();
  SKIFF_CO_TRY(Value earlier, co_await read_document(s, path + exact_revision_query(revision)));
  if (earlier.is_null()) {
    co_return bad_request(
        fmt::format("namespace {} does not exist, nor did it at revision {}", s->ns, revision));
  }
  co_return ResourceObject{&r, std::move(earlier)};
}

// Unlike in apply_steps(), a failure ends the undo.
Task<Result<void>> apply_and_report(Session* s, UndoOptions options, const RestoreStep* step,
                                    std::int64_t revision, UndoReport* report) {
  SKIFF_CO_CHECK(co_await apply_step(s, step, options.dry_run, revision));
  report_step(*step, options.dry_run, report);
  co_return Result<void>();
}

// Names the namespaced CRDs of `revision` that no longer exist. Their objects cannot even be
// listed.
Task<std::string> deleted_crd_warnings(Session* s, std::int64_t revision) {
  const std::string path = kCrdsPath;
  const Result<Value> live = co_await read_document(s, path);
  const Result<Value> earlier = co_await read_document(s, path + exact_revision_query(revision));
  std::string out;
  if (!earlier || !live) co_return out;  // read_objects() reports this
  using api::apiextensionsv1::CustomResourceDefinitionList;
  for (const auto crd : CustomResourceDefinitionList(*earlier).items()) {
    const auto& name = crd.name();
    const auto same = [&](ObjectView other) { return other.name() == name; };
    if (crd.spec().scope() != api::apiextensionsv1::ResourceScope::kNamespaced) continue;
    if (std::ranges::any_of(CustomResourceDefinitionList(*live).items(), same)) continue;
    out += name + " cannot be restored, if there were any: first run skiff undo crd " + name + "\n";
  }
  co_return out;
}

// The dry run of one of `steps`. Whether the user may bind a Role is known only once it exists.
Task<Result<void>> dry_run_step(Session* s, const RestoreStep* step, std::span<RestoreStep> steps,
                                std::int64_t revision) {
  const Result<void> result = co_await apply_step(s, step, /*dry_run=*/true, revision);
  if (result || !has_cause(result.error(), "RoleNotFound")) co_return result;
  const auto creates_role = [step](const RestoreStep& other) {
    return other.type == RestoreStep::Type::create &&
           other.resource->is("rbac.authorization.k8s.io", "roles") &&
           other.name == api::rbacv1::RoleBinding(step->document).role_ref().name();
  };
  if (std::ranges::any_of(steps, creates_role)) co_return Result<void>();
  co_return result;
}

// Fails before anything is written if the undo would be incomplete, unless the user accepts that.
// `problems` are the lines about what is already known to be missing.
Task<Result<void>> check_plan(Session* s, UndoOptions options, std::span<RestoreStep> steps,
                              std::int64_t dry_run_revision, std::string problems,
                              UndoReport* report) {
  if (options.dry_run || options.partial) {
    report_warning(problems, report);
    co_return Result<void>();
  }
  for (const RestoreStep& step : steps) {
    const Result<void> result = co_await dry_run_step(s, &step, steps, dry_run_revision);
    if (result || result.error().code == Code::conflict) continue;
    problems += result.error().message + "\n";
  }
  if (problems.empty()) co_return Result<void>();
  co_return bad_request(
      problems +
      "Nothing was changed. To restore the other objects, run skiff undo with --partial");
}

// Asks before claims are deleted. Their volumes go with them.
Result<void> confirm_removals(UndoOptions options, std::span<const RestoreStep> steps) {
  if (options.dry_run || options.assume_yes) return {};
  std::vector<std::string> claims;
  for (const RestoreStep& step : steps) {
    if (step.type == RestoreStep::Type::remove && step.resource->is("", "persistentvolumeclaims")) {
      claims.push_back(display_name(*step.resource, step.name));
    }
  }
  if (claims.empty()) return {};
  return cmdutil::confirm_deletion(join(claims, " and ") + ", created since that revision");
}

// A failure is reported, and does not stop the other steps. Returns the number of failures.
Task<std::size_t> apply_steps(Session* s, UndoOptions options, std::span<RestoreStep> steps,
                              std::int64_t revision, UndoReport* report) {
  std::size_t failed = 0;
  for (const RestoreStep& step : steps) {
    const Result<void> result = co_await (options.dry_run ? dry_run_step(s, &step, steps, revision)
                                                          : apply_step(s, &step, false, revision));
    if (result) {
      report_step(step, options.dry_run, report);
    } else {
      report->rejections.push_back(result.error().message);
      ++failed;
    }
  }
  co_return failed;
}

// Adds the outcome to the report. Does nothing in a dry run.
Task<void> restore_owner_references(Session* s, UndoOptions options, const ResourceObject* earlier,
                                    UndoReport* report) {
  if (options.dry_run) co_return;  // the owners may not exist yet
  const Result<std::string> lines = co_await restore_owners(s, earlier);
  if (lines) {
    report->text += *lines;
  } else {
    const std::string name =
        display_name(*earlier->resource, api::object_meta(earlier->object).name());
    report->rejections.push_back("failed to restore the owners of " + name + ": " +
                                 lines.error().message);
  }
}

// The same for all objects of `earlier` that the plan has restored or found unchanged.
Task<void> restore_all_owner_references(Session* s, UndoOptions options,
                                        const std::vector<ResourceObject>* earlier,
                                        const Omissions* omitted, UndoReport* report) {
  for (const ResourceObject& d : *earlier) {
    if (!is_derived(d) && !omitted->objects.contains(&d))
      co_await restore_owner_references(s, options, &d, report);
  }
}

// The state that an object is to be restored to.
struct EarlierState {
  ResourceObject earlier;
  std::int64_t revision = 0;
};

Task<Result<EarlierState>> find_earlier_state(Session* s, NamedResource named, UndoOptions options,
                                              bool exists) {
  const std::int64_t revision = options.to_revision;
  const api::Resource& r = *named.resource;
  const std::string name = display_name(r, named.name.value());
  if (revision > 0) {
    const std::string path =
        client::path_of(s->ref_of(r, named.name.value())) + exact_revision_query(revision);
    Result<Value> old = co_await read_document(s, path);
    if (!old && old.error().code == Code::expired)
      co_return co_await unreadable_revision(s, revision);
    if (!old) co_return old.error();
    if (old->is_null()) {
      co_return bad_request(fmt::format("{} did not exist at revision {}{}", name, revision,
                                        exists ? "; kubectl delete removes it" : ""));
    }
    co_return EarlierState{{&r, std::move(*old)}, revision};
  }
  SKIFF_CO_TRY(const History h, co_await fetch_history(s, named, {}));
  SKIFF_CO_TRY(const Change c, change_to_revert(named, h, options.steps));
  const Value& earlier = c.verb == "deleted" && c.previous.is_null() ? c.object : c.previous;
  if (earlier.is_null()) co_return bad_request(compacted_message(c.revision - 1, h.compacted));
  co_return EarlierState{{&r, earlier}, c.revision - 1};
}

// Recreates a deleted object, and what the garbage collector deleted with it.
Task<Result<void>> undo_deletion(Session* s, UndoOptions options, RestoreStep owner_step,
                                 const EarlierState* state, UndoReport* report) {
  const api::Resource& r = *owner_step.resource;
  const UndoScope scope = r.namespaced ? UndoScope::session_namespace : UndoScope::everything;
  SKIFF_CO_TRY(const Dependents dependents,
               co_await find_dependents(s, api::object_meta(owner_step.before).uid(), scope,
                                        state->revision));
  std::vector<RestoreStep> steps = plan_restore(dependents.deleted, dependents.replacements);
  steps.push_back(std::move(owner_step));
  const Omissions omitted = find_omissions(dependents.deleted, dependents.replacements);
  SKIFF_CO_CHECK(co_await plan_volumes(s, options, steps, &omitted, report));
  report_omissions(dependents.warnings, omitted, state->revision, report);
  const std::int64_t revision = options.dry_run ? 0 : state->revision;
  if (steps.size() > 1) {
    SKIFF_CO_CHECK(co_await check_plan(s, options, steps, 0, "", report));
    SKIFF_CO_CHECK(confirm_removals(options, steps));
    co_await apply_steps(s, options, steps, revision, report);
  } else {
    SKIFF_CO_CHECK(co_await apply_and_report(s, options, &steps.back(), revision, report));
  }
  co_await restore_owner_references(s, options, &state->earlier, report);
  co_await restore_all_owner_references(s, options, &dependents.deleted, &omitted, report);
  co_await restore_all_owner_references(s, options, &dependents.surviving, &omitted, report);
  if (r.is("apiextensions.k8s.io", "customresourcedefinitions")) {
    report->text += fmt::format(
        "its custom resources are not recreated; undo them or their namespaces with --to-revision "
        "{}\n",
        state->revision);
  }
  co_return Result<void>();
}

Task<Result<void>> undo_object(Session* s, UndoOptions options, NamedResource named,
                               UndoReport* report) {
  const api::Resource& r = *named.resource;
  const std::string name = display_name(r, named.name.value());
  const std::string path = client::path_of(s->ref_of(r, named.name.value()));
  SKIFF_CO_TRY(const Value live, co_await read_document(s, path));
  SKIFF_CO_TRY(const EarlierState state,
               co_await find_earlier_state(s, named, options, !live.is_null()));
  if (ObjectView(live).deleting()) {
    co_return bad_request(name + " is being deleted; retry once the deletion completes");
  }
  const Value& earlier = state.earlier.object;
  if (live.is_null()) {
    RestoreStep step{RestoreStep::Type::create,       &r,     named.name.value(), s->ns,
                     document_for_create(r, earlier), earlier};
    co_return co_await undo_deletion(s, options, std::move(step), &state, report);
  }
  RestoreStep step{RestoreStep::Type::update,
                   &r,
                   named.name.value(),
                   s->ns,
                   document_for_update(r, earlier, live),
                   live};
  const std::vector<ResourceObject> before(1, state.earlier);
  const Omissions omitted = find_omissions(before, {{&r, live}});
  if (omitted.replaced_claims.empty() && equal_in_restorable_fields(r, earlier, live)) {
    report->text += name + " unchanged\n";
    co_return Result<void>();
  }
  const std::span<RestoreStep> steps(&step, 1);
  SKIFF_CO_CHECK(co_await plan_volumes(s, options, steps, &omitted, report));
  const std::int64_t revision = options.dry_run ? 0 : state.revision;
  co_return co_await apply_and_report(s, options, &step, revision, report);
}

Task<Result<void>> undo_namespace(Session* s, UndoOptions options, UndoReport* report) {
  std::int64_t revision = options.to_revision;
  if (revision == 0 && options.steps == 1) {
    SKIFF_CO_TRY(revision, co_await revision_before_deletion(s));
  }
  if (revision <= 0) {
    co_return bad_request(
        "undo of a namespace needs --to, --to-revision or --before-revision; skiff history -n " +
        s->ns + " shows the times and revisions");
  }
  SKIFF_CO_TRY(ObjectSet earlier, co_await read_objects(s, UndoScope::session_namespace, revision));
  if (earlier.error && earlier.error->code == Code::expired)
    co_return co_await unreadable_revision(s, revision);
  if (earlier.error) co_return *earlier.error;
  SKIFF_CO_TRY(ObjectSet live, co_await read_objects(s, UndoScope::session_namespace, 0));
  if (live.error) co_return *live.error;
  SKIFF_CO_TRY(const ResourceObject deleted, co_await deleted_namespace(s, revision));
  if (deleted.resource != nullptr) {
    SKIFF_CO_TRY(Dependents cluster_scoped,
                 co_await find_dependents(s, api::object_meta(deleted.object).uid(),
                                          UndoScope::cluster_scoped, revision));
    earlier.warnings += cluster_scoped.warnings;
    std::ranges::move(cluster_scoped.deleted, std::back_inserter(earlier.objects));
    std::ranges::move(cluster_scoped.replacements, std::back_inserter(live.objects));
  }
  std::vector<RestoreStep> steps = plan_restore(earlier.objects, live.objects);
  postpone_limits(steps);
  const Omissions omitted = find_omissions(earlier.objects, live.objects);
  SKIFF_CO_CHECK(co_await plan_volumes(s, options, steps, &omitted, report));
  const std::string missing_crd_warnings = co_await deleted_crd_warnings(s, revision);
  SKIFF_CO_CHECK(co_await check_plan(s, options, steps, revision, missing_crd_warnings, report));
  SKIFF_CO_CHECK(confirm_removals(options, steps));
  report_omissions(earlier.warnings, omitted, revision, report);
  if (deleted.resource != nullptr) {
    const RestoreStep step{RestoreStep::Type::create, deleted.resource, s->ns, "",
                           document_for_create(*deleted.resource, deleted.object)};
    SKIFF_CO_CHECK(co_await apply_and_report(s, options, &step, revision, report));
  }
  const std::size_t report_size = report->text.size();
  const std::size_t failed = co_await apply_steps(s, options, steps, revision, report);
  if (deleted.resource != nullptr) co_await restore_owner_references(s, options, &deleted, report);
  co_await restore_all_owner_references(s, options, &earlier.objects, &omitted, report);
  if (deleted.resource == nullptr && report->text.size() == report_size &&
      report->rejections.empty()) {
    report->text += "namespace " + s->ns + " unchanged\n";
    co_return Result<void>();
  }
  report->text +=
      fmt::format("namespace {}: {} changes {}, {} failed\n", s->ns, steps.size() - failed,
                  options.dry_run ? "would be made" : "made", report->rejections.size());
  co_return Result<void>();
}

// Returns `options` with the revision that corresponds to --to, if that is given.
Task<Result<UndoOptions>> resolve_time(Session* s, UndoOptions options, NamedResource named,
                                       UndoReport* report) {
  if (!options.to_time) co_return options;
  SKIFF_CO_TRY(const RevisionAtTime found, co_await revision_at_time(s, named, *options.to_time));
  options.to_revision = found.revision;
  if (found.may_be_later) {
    report_warning("no change up to " + format_time(*options.to_time) +
                       " is retained; using the oldest retained state, which may be newer\n",
                   report);
  }
  co_return options;
}

Task<Result<UndoReport>> undo_requested(Session* s, UndoOptions options) {
  if (options.to_revision < 0) {
    co_return bad_request("--to-revision: expected a revision number from skiff history");
  }
  if (options.before_revision > 0) options.to_revision = options.before_revision - 1;
  UndoReport report;
  NamedResource named;  // without a resource: everything in the namespace
  std::int64_t before_deletion = 0;
  if (!s->request.arguments.empty()) {
    SKIFF_CO_TRY(const auto names, co_await find_names(s, s->request.arguments));
    SKIFF_CO_TRY(named, single_name(names, false));
    SKIFF_CO_TRY(named.resource, co_await in_storage_version(s, named.resource));
  }
  if (named.resource != nullptr && named.resource->is("", "namespaces")) {
    s->ns = named.name.value();
    SKIFF_CO_TRY(before_deletion, co_await revision_before_deletion(s));
    if (before_deletion > 0) named = NamedResource();
  }
  SKIFF_CO_TRY(options, co_await resolve_time(s, options, named, &report));
  // A deleted namespace comes back with its contents, which later revisions already lack.
  if (before_deletion > 0) options.to_revision = std::min(options.to_revision, before_deletion);
  if (named.resource == nullptr) {
    SKIFF_CO_CHECK(co_await undo_namespace(s, options, &report));
  } else {
    SKIFF_CO_CHECK(co_await undo_object(s, options, named, &report));
  }
  co_return report;
}

}  // namespace

Task<Result<int>> run_undo(Session* s, UndoOptions options) {
  SKIFF_CO_TRY(const UndoReport report, co_await undo_requested(s, options));
  print_report(report, options);
  co_return report.rejections.empty() ? 0 : 1;
}

Task<Result<UndoReport>> undo(Env env, client::ClusterAccess access, UndoRequest undo_request) {
  Request request{.verb = "undo", .ns = undo_request.ns};
  UndoOptions options;
  options.to_revision = undo_request.to_revision;
  options.dry_run = undo_request.dry_run;
  options.partial = true;
  options.assume_yes = true;  // the caller has shown a dry run
  if (!undo_request.resource.empty())
    request.arguments = {undo_request.resource, undo_request.name};
  Session session(env, std::move(access), std::move(request));
  co_return co_await undo_requested(&session, options);
}

}  // namespace skiff::history
