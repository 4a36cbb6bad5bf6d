#include "undo_plan.hpp"

#include "diff.hpp"
#include "erasure.hpp"
#include "restore_order.hpp"
#include "restore_owners.hpp"
#include "restore_removals.hpp"
#include "restore_volumes.hpp"
#include "restore_writes.hpp"
#include "skiff/api/editors/common.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/views/apiextensions.hpp"
#include "skiff/api/views/rbac.hpp"
#include "skiff/controlplane/apiserver/store_status.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "skiff/program/membership/shared_tokens.hpp"
#include "undo_target.hpp"

namespace skiff::history {
namespace {

using api::ObjectView;
using api::Value;

constexpr std::size_t kPlanIdBytes = 8;

void note_omissions(const Omissions& omitted, UndoPlan* plan) {
  std::string& out = plan->notes;
  std::string derived;
  for (const auto& [d, omission] : omitted.objects) {
    const std::string name = shown_name(*d->resource, api::object_meta(d->object).name());
    switch (omission) {
      case Omission::derived:
        derived += (derived.empty() ? "" : ", ") + name;
        break;
      case Omission::controlled:
        out += fmt::format(
            "{} is not rolled back, because a controller manages it; undo it by name with "
            "--to-revision {}\n",
            name, plan->revision);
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

// Finds the data of the PVCs that the plan recreates.
Task<Result<void>> plan_volumes(Session* s, const Omissions* omitted, UndoPlan* plan) {
  for (const std::string& name : omitted->replaced_claims) {
    plan->lost_volumes += "the data of persistentvolumeclaim/" + name +
                          " cannot be restored: a newer claim has that name; delete it first\n";
  }
  for (RestoreStep& step : plan->steps) {
    SKIFF_CO_TRY(const std::string reason, co_await plan_volume(s, &step));
    if (reason.empty()) continue;
    plan->lost_volumes += "the data of " + shown_name(*step.resource, step.name) +
                          " cannot be restored: " + one_line(reason) + "\n";
  }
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

// A Secret that is missing at the plan's revision only because it was erased is not a newer object.
Task<Result<void>> leave_erased_secrets(Session* s, std::vector<ResourceObject>* live,
                                        UndoPlan* plan) {
  const Result<Value> document = co_await read_document(
      s, fmt::format("{}?namespace={}", kErasuresPath, http::percent_encode(s->ns)));
  // A server of 0.2.0 does not know the path.
  if (!document && document.error().code != Code::forbidden) co_return document.error();
  if (!document || document->is_null()) co_return Result<void>();
  SKIFF_CO_TRY(const ErasedSecrets erased, api::decode_record<ErasedSecrets>(*document));
  for (const auto& secret : erased.revisions) {
    if (secret.second <= plan->revision) continue;
    plan->notes += "secret/" + one_word(secret.first) + " is left as it is: it was erased\n";
    std::erase_if(*live, [&](const ResourceObject& d) {
      return d.resource->is("", "secrets") && ObjectView(d.object).name() == secret.first;
    });
  }
  co_return Result<void>();
}

// Whether the user may bind a Role is known only once it exists.
bool awaits_role(const RestoreStep& step, const Error& error, std::span<const RestoreStep> steps) {
  return has_cause(error, "RoleNotFound") && std::ranges::any_of(steps, [&](const auto& other) {
           return other.type == RestoreStep::Type::create &&
                  other.resource->is("rbac.authorization.k8s.io", "roles") &&
                  other.name == api::rbacv1::RoleBinding(step.document).role_ref().name();
         });
}

// With --partial, a refused step is tried after the others, which may have removed the cause.
Task<void> dry_run_steps(Session* s, UndoPlan* plan) {
  const std::int64_t revision = plan->whole_namespace ? plan->revision : 0;
  for (RestoreStep& step : plan->steps) {
    const Result<Value> result = co_await apply_step(s, &step, /*dry_run=*/true, revision);
    if (!result && !awaits_role(step, result.error(), plan->steps)) step.refusal = result.error();
  }
  std::ranges::stable_sort(plan->steps, {}, [](const RestoreStep& step) {
    const bool late = step.refusal && !step.resource->is("", "namespaces");
    return std::pair(step.type == RestoreStep::Type::remove, late);
  });
}

// For those of `earlier` that the plan restores or has found unchanged.
Task<Result<void>> plan_owners(Session* s, std::span<const ResourceObject> earlier,
                               const Omissions* omitted, UndoPlan* plan) {
  for (const ResourceObject& d : earlier) {
    if (omitted != nullptr && (is_derived(d) || omitted->objects.contains(&d))) continue;
    SKIFF_CO_TRY(const std::string lines, co_await preview_owners(s, &d, plan->steps));
    if (!lines.empty()) plan->owned.push_back(d);
    plan->owners += lines;
  }
  co_return Result<void>();
}

// Whether the step could make a token valid again that was revoked or replaced.
bool revives_join_token(const RestoreStep& step) {
  if (step.ns != "kube-system") return false;
  if (step.type == RestoreStep::Type::remove) {
    return step.resource->is("", "configmaps") &&
           step.name.starts_with(membership::kSharedTokenRecordPrefix);
  }
  return step.resource->is("", "secrets") &&
         api::corev1::Secret(step.document).type() == "bootstrap.kubernetes.io/token";
}

// For the steps on objects that the user has not named.
void leave_join_tokens(UndoPlan* plan) {
  for (const RestoreStep& step : plan->steps) {
    if (!revives_join_token(step)) continue;
    plan->notes += shown_name(*step.resource, step.name) +
                   " is left as it is, so that no old join token becomes valid\n";
  }
  std::erase_if(plan->steps, revives_join_token);
}

Task<Result<void>> order_steps(Session* s, UndoPlan* plan) {
  if (plan->steps.empty()) co_return Result<void>();
  SKIFF_CO_TRY(const auto parameters, co_await read_admission_parameters(s));
  order_for_admission(plan->steps, parameters);
  co_return Result<void>();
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
  const std::string name = shown_name(r, named.name.value());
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
Task<Result<void>> plan_recreation(Session* s, RestoreStep owner_step, UndoPlan* plan) {
  const ResourceObject owner{owner_step.resource, owner_step.before};
  const api::Resource& r = *owner.resource;
  const UndoScope scope = r.namespaced ? UndoScope::session_namespace : UndoScope::everything;
  SKIFF_CO_TRY(const Dependents dependents,
               co_await find_dependents(s, ObjectView(owner.object).uid(), scope, plan->revision));
  plan->steps = plan_restore(dependents.deleted, dependents.replacements);
  leave_join_tokens(plan);
  SKIFF_CO_CHECK(co_await order_steps(s, plan));
  plan->steps.push_back(std::move(owner_step));
  const Omissions omitted = find_omissions(dependents.deleted, dependents.replacements);
  SKIFF_CO_CHECK(co_await plan_volumes(s, &omitted, plan));
  plan->notes += dependents.warnings;
  note_omissions(omitted, plan);
  if (r.is("apiextensions.k8s.io", "customresourcedefinitions")) {
    plan->notes += fmt::format(
        "its custom resources are not recreated; undo them or their namespaces with --to-revision "
        "{}\n",
        plan->revision);
  }
  SKIFF_CO_CHECK(co_await plan_owners(s, {&owner, 1}, nullptr, plan));
  SKIFF_CO_CHECK(co_await plan_owners(s, dependents.deleted, &omitted, plan));
  co_return co_await plan_owners(s, dependents.surviving, &omitted, plan);
}

// Reverts the change that followed `state`, and keeps the later ones.
Task<Result<EarlierState>> without_next_change(Session* s, NamedResource named, EarlierState state,
                                               const Value* live) {
  const api::Resource& r = *named.resource;
  const std::string name = shown_name(r, named.name.value());
  if (ObjectView(*live).uid() != ObjectView(state.earlier.object).uid())
    co_return bad_request(name + " has been deleted since; restore one of its versions instead");
  SKIFF_CO_TRY(const EarlierState next,
               co_await find_earlier_state(s, named, {.to_revision = state.revision + 1}, true));
  if (equal_in_restorable_fields(r, next.earlier.object, *live)) co_return state;
  Value reverted = restorable_fields(r, state.earlier.object);
  const Value changed = restorable_fields(r, next.earlier.object);
  // Every kubectl apply rewrites this annotation, so the latest one stays.
  constexpr const char* kLastApplied = "kubectl.kubernetes.io/last-applied-configuration";
  if (const auto annotations = ObjectView(changed).annotations();
      annotations.contains(kLastApplied)) {
    api::edit<api::commonv1::Object>(reverted).metadata().annotations().set(
        kLastApplied, annotations[kLastApplied]);
  }
  Merged merged = merge_changes(changed, reverted, *live);
  if (!merged.conflicts.empty()) {
    co_return bad_request(
        fmt::format("a later change to {} has also changed {}; restore one of its versions instead",
                    name, join(merged.conflicts, ", ")));
  }
  co_return EarlierState{{&r, std::move(merged.document)}, 0};  // no revision had this state
}

Task<Result<void>> plan_object(Session* s, UndoOptions options, NamedResource named,
                               UndoPlan* plan) {
  const api::Resource& r = *named.resource;
  const std::string& name = named.name.value();
  plan->subject = shown_name(r, name);
  SKIFF_CO_TRY(const Value live, co_await read_document(s, client::path_of(s->ref_of(r, name))));
  SKIFF_CO_TRY(EarlierState state, co_await find_earlier_state(s, named, options, !live.is_null()));
  if (ObjectView(live).deleting()) {
    co_return bad_request(plan->subject + " is being deleted; retry once the deletion completes");
  }
  if (options.only_recreate && !live.is_null()) {
    co_return bad_request(plan->subject +
                          " has been created again since; restore one of its versions instead");
  }
  if (options.keep_later) {
    SKIFF_CO_TRY(state, co_await without_next_change(s, named, state, &live));
  }
  plan->revision = state.revision;
  const Value& earlier = state.earlier.object;
  const std::string ns = r.namespaced ? s->ns : "";
  if (live.is_null()) {
    RestoreStep step{RestoreStep::Type::create,       &r,     name, ns,
                     document_for_create(r, earlier), earlier};
    co_return co_await plan_recreation(s, std::move(step), plan);
  }
  const std::vector<ResourceObject> before(1, state.earlier);
  const Omissions omitted = find_omissions(before, {{&r, live}});
  if (omitted.replaced_claims.empty() && equal_in_restorable_fields(r, earlier, live))
    co_return Result<void>();
  plan->steps.push_back(
      {RestoreStep::Type::update, &r, name, ns, document_for_update(r, earlier, live), live});
  co_return co_await plan_volumes(s, &omitted, plan);
}

enum class NamespaceGoal : std::uint8_t {
  as_it_was,
  recreate_missing,  // an earlier undo has recreated the namespace, and this one continues it
};

Task<Result<void>> plan_namespace(Session* s, NamespaceGoal goal, UndoPlan* plan) {
  const std::int64_t revision = plan->revision;
  plan->subject = "namespace " + s->ns;
  plan->whole_namespace = true;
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
  plan->notes += earlier.warnings;
  SKIFF_CO_CHECK(co_await leave_erased_secrets(s, &live.objects, plan));
  plan->steps = plan_restore(earlier.objects, live.objects);
  if (goal == NamespaceGoal::recreate_missing) {
    std::erase_if(plan->steps,
                  [](const auto& step) { return step.type != RestoreStep::Type::create; });
  }
  leave_join_tokens(plan);
  plan_dependents(plan->steps, earlier.objects, live.objects);
  SKIFF_CO_CHECK(co_await order_steps(s, plan));
  const Omissions omitted = find_omissions(earlier.objects, live.objects);
  SKIFF_CO_CHECK(co_await plan_volumes(s, &omitted, plan));
  plan->lost_kinds = co_await deleted_crd_warnings(s, revision);
  note_omissions(omitted, plan);
  if (deleted.resource != nullptr) {
    plan->steps.insert(plan->steps.begin(),
                       {RestoreStep::Type::create, deleted.resource, s->ns, "",
                        document_for_create(*deleted.resource, deleted.object), deleted.object});
    SKIFF_CO_CHECK(co_await plan_owners(s, {&deleted, 1}, nullptr, plan));
  }
  co_return co_await plan_owners(s, earlier.objects, &omitted, plan);
}

// Returns `options` with the revision that corresponds to --to, if that is given.
Task<Result<UndoOptions>> resolve_time(Session* s, UndoOptions options, NamedResource named,
                                       UndoPlan* plan) {
  if (!options.to_time) co_return options;
  SKIFF_CO_TRY(const RevisionAtTime found, co_await revision_at_time(s, named, *options.to_time));
  options.to_revision = found.revision;
  if (found.may_be_later) {
    plan->notes += "warning: no change up to " + format_time(*options.to_time) +
                   " is retained; using the oldest retained state, which may be newer\n";
  }
  co_return options;
}

Task<Result<void>> plan_requested(Session* s, UndoOptions options, UndoPlan* plan) {
  if (options.to_revision < 0) {
    co_return bad_request("--to-revision: expected a revision number from skiff history");
  }
  if (options.before_revision > 0) options.to_revision = options.before_revision - 1;
  NamedResource named;  // without a resource: everything in the namespace
  if (!s->request.arguments.empty()) {
    SKIFF_CO_TRY(const auto names, co_await find_names(s, s->request.arguments));
    SKIFF_CO_TRY(named, single_name(names, false));
    SKIFF_CO_TRY(named.resource, co_await in_storage_version(s, named.resource));
  }
  NamespaceFate fate;
  if (named.resource != nullptr && named.resource->is("", "namespaces")) {
    s->ns = named.name.value();
    SKIFF_CO_TRY(fate, co_await namespace_fate(s));
    if (fate.before_deletion > 0) named = NamedResource();
  }
  SKIFF_CO_TRY(options, co_await resolve_time(s, options, named, plan));
  const std::int64_t wanted = options.to_revision;
  // The same command again continues that undo. --before-revision with its revision does not.
  if (fate.restored > 0 && options.steps == 1 && options.before_revision != fate.recreated &&
      (wanted == 0 || (wanted >= fate.restored && wanted < fate.recreated))) {
    plan->revision = fate.restored;
    co_return co_await plan_namespace(s, NamespaceGoal::recreate_missing, plan);
  }
  if (named.resource != nullptr) co_return co_await plan_object(s, options, named, plan);
  // A deleted namespace comes back with its contents, which later revisions already lack.
  plan->revision = fate.before_deletion > 0 ? std::min(wanted, fate.before_deletion) : wanted;
  if (wanted == 0 && options.steps == 1) {
    SKIFF_CO_TRY(fate, co_await namespace_fate(s));
    plan->revision = fate.before_deletion;
  }
  if (plan->revision <= 0) {
    co_return bad_request(
        "undo of a namespace needs --to, --to-revision or --before-revision; skiff history -n " +
        s->ns + " shows the times and revisions");
  }
  co_return co_await plan_namespace(s, NamespaceGoal::as_it_was, plan);
}

}  // namespace

Task<Result<UndoPlan>> plan_undo(Session* s, UndoOptions options) {
  UndoPlan plan;
  const Result<void> planned = co_await plan_requested(s, std::move(options), &plan);
  if (!planned) {
    Error error = planned.error();
    error.message = one_line(error.message);
    co_return error;
  }
  co_await dry_run_steps(s, &plan);
  co_return plan;
}

std::string describe_step(const RestoreStep& step, std::string_view suffix) {
  const char* verb = step.type == RestoreStep::Type::create   ? "recreated"
                     : step.type == RestoreStep::Type::update ? "restored"
                                                              : "deleted";
  std::string out = fmt::format("{} {}{}{}\n", shown_name(*step.resource, step.name), verb,
                                restores_data(step) ? " with its data" : "", suffix);
  for (const std::string& dependent : step.dependents) out += "  with " + dependent + "\n";
  if (step.type != RestoreStep::Type::update) return out;
  const Value before = without_status_and_versions(step.before);
  const Value after = without_status_and_versions(step.document);
  return out + diff_text(differences(before, after), step.resource->is("", "secrets"));
}

std::string plan_id(const UndoPlan& plan) {
  pki::Sha256 hash;
  hash.update(plan.subject + plan.owners + plan.lost_volumes);
  for (const RestoreStep& step : plan.steps) {
    hash.update(describe_step(step, step.refusal ? " (refused)" : ""));
    for (const Value* object : {&step.before, &step.document}) {
      if (object->is_null()) continue;
      hash.update(ObjectView(*object).uid());
      hash.update(api::to_json(restorable_fields(*step.resource, *object)));
    }
  }
  return hash.finish().substr(0, 2 * kPlanIdBytes);
}

}  // namespace skiff::history
