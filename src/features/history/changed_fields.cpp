#include "skiff/features/history/changed_fields.hpp"

#include <map>

#include "diff.hpp"
#include "history_reads.hpp"
#include "skiff/api/view.hpp"

namespace skiff::history {
namespace {

api::Value identity_of(const api::Value& object) {
  if (object.is_null()) return object;
  api::Value metadata = api::Value::object();
  for (const char* field : {"name", "namespace", "uid", "generation", "deletionTimestamp"})
    metadata.set(field, object["metadata"][field]);
  return api::Value::object({{"metadata", std::move(metadata)}});
}

api::Value fields_of(const Change& c) {
  api::Value fields = api::Value::array();
  const bool created = c.verb == "created";
  if (!created && (c.verb != "modified" || c.previous.is_null())) return fields;
  const api::Value before =
      created ? api::Value::object() : without_status_and_versions(c.previous);
  const api::Value changed = without_status_and_versions(c.object);
  const api::Value after = created ? without_type_and_metadata(changed) : changed;
  for (const Difference& d : differences(before, after)) {
    const bool hidden = c.group.empty() && c.plural == "secrets" && is_confidential(d.path);
    api::Value field = api::Value::object({{"path", d.path}});
    if (d.before != nullptr) field.set("before", hidden ? api::Value(kHiddenValue) : *d.before);
    if (d.after != nullptr) field.set("after", hidden ? api::Value(kHiddenValue) : *d.after);
    fields.push_back(std::move(field));
  }
  return fields;
}

}  // namespace

Result<api::Value> with_changed_fields(const api::Value& response) {
  SKIFF_TRY(History history, api::decode_record<History>(response));
  link_previous_states(history.changes);
  api::Value changes = api::Value::array();
  for (Change& c : std::exchange(history.changes, {})) {
    api::Value fields = fields_of(c);
    c.object = identity_of(c.object);
    c.previous = identity_of(c.previous);
    api::Value change = api::encode_record(c);
    change.set("fields", std::move(fields));
    changes.push_back(std::move(change));
  }
  api::Value out = api::encode_record(history);
  out.set("changes", std::move(changes));
  return out;
}

}  // namespace skiff::history
