#include "change_calls.hpp"

#include "object_writes.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/features/history/search.hpp"
#include "skiff/features/history/undo.hpp"
#include "skiff/features/kubectl/manifest_text.hpp"

namespace skiff::dashboard {
namespace {

using api::Value;

struct SearchArguments : history::ChangeSearch {
  void json_fields(api::JsonFields& f) {
    f("group", subject.group);
    f("version", subject.version);
    f("resource", subject.resource);
    f("namespace", subject.ns);
    f("name", subject.name);
    f("words", words);
    f("controllers", with_controllers);
    f("fields", with_fields);
    f("after", after);
    f("until", until);
    f.required("limit", limit);
  }
};

struct UndoArguments : history::UndoRequest {
  void json_fields(api::JsonFields& f) {
    f("resource", resource);
    f("name", name);
    f("namespace", ns);
    f("revision", to_revision);
    f("keepLater", keep_later);
    f("onlyRecreate", only_recreate);
    f("dryRun", dry_run);
    f("plan", plan);
  }
};

Task<Result<Value>> search_history(client::HttpClient* client, Value arguments) {
  const Result<SearchArguments> search = api::decode_record<SearchArguments>(arguments);
  if (!search) co_return bad_request(search.error().message);
  if (search->limit < 1) co_return bad_request("limit: expected at least 1");
  SKIFF_CO_TRY(history::FoundChanges found, co_await history::search_changes(client, *search));
  co_return api::encode_record(found);
}

Task<Result<Value>> undo_changes(Env env, client::HttpClient* client, Value arguments) {
  const Result<UndoArguments> request = api::decode_record<UndoArguments>(arguments);
  if (!request) co_return bad_request(request.error().message);
  SKIFF_CO_TRY(const history::UndoReport report,
               co_await history::undo(env, client->access(), *request));
  co_return Value::object({{"text", report.text},
                           {"changes", report.changes},
                           {"deletions", api::encode_record(report.deletions)},
                           {"plan", report.plan},
                           {"refusals", api::encode_record(report.rejections)}});
}

Task<Result<Value>> compare_documents(Value arguments) {
  auto fields = history::shown_fields(arguments["before"], arguments["after"], /*secret=*/false);
  co_return api::encode_record(fields);
}

// Each document of the text, with what the page needs to send it. It stays text, because the
// browser would round large numbers.
Task<Result<Value>> split_manifests(Value arguments) {
  SKIFF_CO_TRY(std::vector<Value> documents,
               kubectl::parse_manifests(arguments["text"].as_string()));
  Value out = Value::array();
  for (Value& document : documents) {
    // A copy of an existing object has one, and the server refuses it in a new object.
    if (Value* metadata = document.find("metadata")) metadata->erase("resourceVersion");
    const api::metav1::PartialObjectMetadata object(document);
    out.push_back(Value::object({{"apiVersion", object.api_version()},
                                 {"kind", object.kind()},
                                 {"name", object.metadata().name()},
                                 {"namespace", object.metadata().namespace_()},
                                 {"json", api::to_json(document)}}));
  }
  co_return out;
}

}  // namespace

std::optional<Task<Result<Value>>> change_call(Env env, client::HttpClient* client,
                                               std::string_view name, Value arguments) {
  if (name == "history") return search_history(client, std::move(arguments));
  if (name == "undo") return undo_changes(env, client, std::move(arguments));
  if (name == "differences") return compare_documents(std::move(arguments));
  if (name == "manifests") return split_manifests(std::move(arguments));
  if (name == "edit") return edit_object(client, std::move(arguments));
  if (name == "act") return act_on_object(env, client, std::move(arguments));
  return std::nullopt;
}

}  // namespace skiff::dashboard
