// Carries an edit of an object's YAML onto the latest version of the object.
#include "object_writes.hpp"
#include "skiff/api/editors/common.hpp"
#include "skiff/api/view.hpp"
#include "skiff/features/history/fields.hpp"

namespace skiff::dashboard {
namespace {

using api::Value;

struct EditArguments {
  WriteTarget target;
  std::string base;  // the YAML that the user began with
  std::string text;

  void json_fields(api::JsonFields& f) {
    target.json_fields(f);
    f.required("base", base);
    f.required("text", text);
  }
};

struct EditResult {
  // "preview", "written", "conflict", or "replaced" if another object has taken the name.
  std::string outcome;
  std::string latest;  // this and the other documents are YAML
  std::string mine;  // with the user's changes; unless there is a conflict, as the server stores it
  std::string theirs;  // in a conflict: with only those of the user's changes that cause none
  std::vector<std::string> conflicts;
  std::vector<std::string> warnings;
  std::string plan;

  void json_fields(api::JsonFields& f) {
    f("outcome", outcome);
    f("latest", latest);
    f("mine", mine);
    f("theirs", theirs);
    f("conflicts", conflicts);
    f("warnings", warnings);
    f("plan", plan);
  }
};

// An update without managedFields keeps them.
Value without_managed_fields(Value object) {
  api::edit<api::commonv1::Object>(object).metadata().clear_managed_fields();
  return object;
}

// `object` with the fields of `latest` that change with every write.
Value with_versions_of(const Value& latest, Value object) {
  const api::ObjectView current(latest);
  api::edit<api::commonv1::Object>(object)
      .metadata()
      .set_resource_version(api::omit_empty(current.resource_version()))
      .set_generation(api::omit_empty(current.generation()));
  return object;
}

// Leaves status alone, unless the user has written another.
Value edited_status(const Value& base, const Value& edited) {
  return edited["status"] == base["status"] ? Value() : edited["status"];
}

Result<Value> parse_one_object(const std::string& text) {
  SKIFF_TRY(std::vector<Value> documents, api::parse_yaml_stream(text));
  std::erase_if(documents, [](const Value& document) { return document.is_null(); });
  if (documents.size() != 1 || !documents[0]["metadata"].is_object())
    return bad_request("expected the YAML of exactly one object, with its metadata");
  return std::move(documents[0]);
}

// Fails with conflict if the object changes meanwhile.
Task<Result<EditResult>> try_edit(client::HttpClient* client, WriteTarget target, const Value* base,
                                  const Value* edited) {
  SKIFF_CO_TRY(Value stored, co_await read_target(client, target.ref));
  const Value latest = without_managed_fields(std::move(stored));
  EditResult result{.outcome = "replaced", .latest = api::to_yaml(latest)};
  if (api::ObjectView(latest).uid() != api::ObjectView(*base).uid()) {
    // The edit does not apply to this object, so the user compares the whole texts.
    Value adopted = with_versions_of(latest, *edited);
    api::edit<api::commonv1::Object>(adopted)
        .metadata()
        .set_uid(api::omit_empty(api::ObjectView(latest).uid()))
        .set_creation_timestamp(api::omit_empty(api::object_meta(latest).creation_timestamp()));
    result.mine = api::to_yaml(adopted);
    result.theirs = result.latest;
    co_return result;
  }
  const Value original = history::without_status_and_versions(*base);
  const Value changed = history::without_status_and_versions(*edited);
  history::Merged merged = history::merge_changes(original, changed, latest);
  const Value status = edited_status(*base, *edited);
  if (!status.is_null()) merged.document.set("status", status);
  if (!merged.conflicts.empty()) {
    result.outcome = "conflict";
    result.mine = api::to_yaml(merged.document);
    result.theirs = api::to_yaml(history::merge_changes(original, latest, changed).document);
    result.conflicts = std::move(merged.conflicts);
    co_return result;
  }
  result.plan = plan_of(Value::array({history::without_status_and_versions(latest),
                                      history::without_status_and_versions(merged.document),
                                      status.is_null() ? status : latest["status"], status}));
  if (target.plan != result.plan) target.plan.clear();  // the user sees a new preview instead
  api::WriteRequest write{.type = api::WriteRequest::Type::update,
                          .object = with_versions_of(latest, std::move(merged.document))};
  SKIFF_CO_TRY(Written written, co_await send_to_target(client, target, std::move(write)));
  result.outcome = target.is_dry_run() ? "preview" : "written";
  result.warnings = std::move(written.warnings);
  if (!status.is_null() && written.object["status"] != status)
    result.warnings.emplace_back("the server ignores changes to the status of this object");
  Value after = without_managed_fields(std::move(written.object));
  result.mine = api::to_yaml(target.is_dry_run() ? with_versions_of(latest, after) : after);
  co_return result;
}

}  // namespace

Task<Result<Value>> edit_object(client::HttpClient* client, Value arguments) {
  const Result<EditArguments> edit = api::decode_record<EditArguments>(arguments);
  if (!edit) co_return bad_request(edit.error().message);
  SKIFF_CO_TRY(const Value base, parse_one_object(edit->base));
  SKIFF_CO_TRY(const Value edited, parse_one_object(edit->text));
  for (int attempt = 1;; ++attempt) {
    Result<EditResult> result = co_await try_edit(client, edit->target, &base, &edited);
    if (result) co_return api::encode_record(*result);
    if (result.error().code != Code::conflict || attempt == kMaxWriteAttempts)
      co_return result.error();
  }
}

}  // namespace skiff::dashboard
