// Scales, restarts, rolls back, cordons or deletes the object that the page has shown.
#include "object_writes.hpp"
#include "skiff/api/editors/autoscaling.hpp"
#include "skiff/api/editors/common.hpp"
#include "skiff/api/view.hpp"
#include "skiff/api/views/apps.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/features/history/fields.hpp"
#include "skiff/features/kubectl/rollout.hpp"

namespace skiff::dashboard {
namespace {

using api::Value;
using api::WriteRequest;

struct ActionArguments {
  WriteTarget target;
  std::string action;
  std::optional<std::int64_t> replicas;  // a dry run without them keeps the current number

  void json_fields(api::JsonFields& f) {
    target.json_fields(f);
    f.required("action", action);
    f("replicas", replicas);
  }
};

// What the user sees of an action.
struct ActionReport {
  std::string note;
  std::optional<std::int64_t> replicas;  // before scaling
  std::vector<history::ShownField> fields;

  void json_fields(api::JsonFields& f) {
    f("note", note);
    f("replicas", replicas);
    f("fields", fields);
  }
};

struct PlannedAction {
  ActionReport report;
  std::optional<WriteRequest> patch;  // none: the object is as wanted
};

WriteRequest spec_patch(std::string_view field, Value value) {
  return {.type = WriteRequest::Type::patch,
          .object = Value::object({{"spec", Value::object({{field, std::move(value)}})}}),
          .patch_type = api::PatchType::merge};
}

Result<PlannedAction> plan_scaling(const ActionArguments& a, const Value& scale) {
  if (!a.replicas && !a.target.is_dry_run()) return bad_request("expected a number of replicas");
  const std::int64_t current = api::autoscalingv1::Scale(scale).spec().replicas();
  return PlannedAction{{.replicas = current}, spec_patch("replicas", a.replicas.value_or(current))};
}

PlannedAction plan_cordoning(const ActionArguments& a, const Value& node) {
  const bool wanted = a.action == "cordon";
  if (api::corev1::Node(node).spec().unschedulable() == wanted)
    return {{.note = fmt::format("already {}ed", a.action)}, std::nullopt};
  return {{}, spec_patch("unschedulable", wanted ? Value(true) : Value())};
}

Task<Result<PlannedAction>> plan_action(Env env, client::HttpClient* client, ActionArguments a,
                                        api::ObjectPtr object) {
  const client::Ref& ref = a.target.ref;
  if (a.action == "scale") co_return plan_scaling(a, object->root());
  const api::Resource* resource = api::find_resource(ref.group, ref.version, ref.resource);
  if (resource != nullptr && resource->is("", "nodes") &&
      (a.action == "cordon" || a.action == "uncordon")) {
    co_return plan_cordoning(a, object->root());
  }
  if (resource == nullptr || (a.action != "restart" && a.action != "undo"))
    co_return bad_request(fmt::format("{} have no action \"{}\"", ref.resource, a.action));
  SKIFF_CO_CHECK(kubectl::check_rollout_subcommand(*resource, a.action));
  PlannedAction planned;
  if (a.action == "restart") {
    SKIFF_CO_TRY(planned.patch,
                 kubectl::plan_rollout_patch(*resource, *object, a.action, env.clock->wall()));
    co_return planned;
  }
  SKIFF_CO_TRY(kubectl::Rollback rollback, co_await kubectl::plan_rollback(client, object, 0));
  planned.patch = std::move(rollback.patch);
  planned.report.note =
      fmt::format("{} revision {}", planned.patch ? "to" : "already at", rollback.revision);
  const Value& current = api::appsv1::Deployment(object->root()).spec().template_().json();
  planned.report.fields = history::shown_fields(current, rollback.pod_template, /*secret=*/false);
  co_return planned;
}

// Makes the server refuse the patch unless the object is still the one that was read.
WriteRequest only_for_version(const api::Object& object, WriteRequest patch) {
  if (patch.patch_type == api::PatchType::json) {
    patch.object.push_back(Value::object({{"op", "add"},
                                          {"path", "/metadata/resourceVersion"},
                                          {"value", object.resource_version()}}));
  } else {
    api::edit<api::commonv1::Object>(patch.object)
        .metadata()
        .set_resource_version(object.resource_version());
  }
  return patch;
}

Value action_result(ActionReport report, const std::string& plan,
                    std::vector<std::string> warnings) {
  Value result = api::encode_record(report);
  result.set("plan", plan);
  result.set("warnings", api::encode_record(warnings));
  return result;
}

Error replaced_error() {
  return {Code::conflict, "it was deleted, and another object has taken its name"};
}

Error changed_error() {
  return {Code::conflict, "it has changed since the preview, and was left as it is"};
}

// As with kubectl, this needs no permission to read the object. The plan is then only its UID.
Task<Result<Value>> delete_target(client::HttpClient* client, WriteTarget target) {
  for (int attempt = 1;; ++attempt) {
    const Result<Value> stored = co_await read_target(client, target.ref);
    if (!stored && stored.error().code != Code::forbidden) co_return stored.error();
    WriteRequest write{.type = WriteRequest::Type::remove,
                       .delete_options = {.propagation_policy = "Background", .uid = target.uid}};
    std::string plan = target.uid;
    if (stored) {
      const api::ObjectPtr object = api::Object::make(*stored);
      if (object->uid() != target.uid) co_return replaced_error();
      write.delete_options.resource_version = object->resource_version();
      plan = plan_of(history::without_status_and_versions(*stored));
    }
    if (!target.is_dry_run() && target.plan != plan) co_return changed_error();
    Result<Written> written = co_await send_to_target(client, target, std::move(write));
    if (written) {
      ActionReport report;
      if (api::ObjectView(written->object).deleting())
        report.note = "it remains until it has terminated";
      co_return action_result(std::move(report), plan, std::move(written->warnings));
    }
    if (written.error().code != Code::conflict || !stored || attempt == kMaxWriteAttempts)
      co_return written.error();
  }
}

Task<Result<Value>> patch_target(Env env, client::HttpClient* client, ActionArguments a) {
  WriteTarget& target = a.target;
  if (a.action == "scale") target.ref.subresource = "scale";
  for (int attempt = 1;; ++attempt) {
    SKIFF_CO_TRY(const Value stored, co_await read_target(client, target.ref));
    const api::ObjectPtr object = api::Object::make(stored);
    if (object->uid() != target.uid) co_return replaced_error();
    SKIFF_CO_TRY(PlannedAction planned, co_await plan_action(env, client, a, object));
    const std::string plan = plan_of(api::encode_record(planned.report));
    if (!target.is_dry_run() && target.plan != plan) co_return changed_error();
    if (!planned.patch) co_return action_result(std::move(planned.report), plan, {});
    Result<Written> written =
        co_await send_to_target(client, target, only_for_version(*object, *planned.patch));
    if (written)
      co_return action_result(std::move(planned.report), plan, std::move(written->warnings));
    if (written.error().code != Code::conflict || attempt == kMaxWriteAttempts)
      co_return written.error();
  }
}

}  // namespace

Task<Result<Value>> act_on_object(Env env, client::HttpClient* client, Value arguments) {
  const Result<ActionArguments> a = api::decode_record<ActionArguments>(arguments);
  if (!a) co_return bad_request(a.error().message);
  if (a->target.uid.empty()) co_return bad_request("expected the UID of the object");
  if (a->action == "delete") co_return co_await delete_target(client, a->target);
  co_return co_await patch_target(env, client, *a);
}

}  // namespace skiff::dashboard
