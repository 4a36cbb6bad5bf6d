#include "apply/managers.hpp"

#include <algorithm>
#include <tuple>

#include "skiff/api/json_skip.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/api/views/meta.hpp"
#include "skiff/lib/base/step_limit.hpp"

namespace skiff::api {
namespace {

constexpr std::size_t kMaxUpdaters = 10;
constexpr std::string_view kAncientChanges = "ancient-changes";

Result<Manager> read_manager(metav1::ManagedFieldsEntry entry, std::size_t index, bool canonical) {
  const String& operation = entry.operation();
  if (operation != "Apply" && operation != "Update") {
    return bad_request("operation must be `Apply` or `Update`");
  }
  Manager out;
  out.name = entry.manager().view();
  out.is_apply = operation == "Apply";
  out.api_version = entry.api_version().view();
  out.time = entry.time().view();
  out.subresource = entry.subresource().view();
  if (out.api_version.empty()) return bad_request("apiVersion must not be empty");
  const String& type = entry.fields_type();
  if (type != "FieldsV1") {
    const std::string where = fmt::format(" in managed fields entry {}", index);
    return bad_request(type.empty() ? "missing fieldsType" + where
                                    : "invalid fieldsType " + to_json(Value(type)) + where);
  }
  if (entry.has_fields_v1()) {
    SKIFF_TRY(out.fields, FieldSet::read(to_json(entry.fields_v1()), canonical));
  }
  return out;
}

}  // namespace

Result<Managers> read_managers(const Value& managed_fields, bool canonical) {
  Managers out;
  for (const auto entry : ListView<metav1::ManagedFieldsEntry>(managed_fields)) {
    SKIFF_TRY(Manager manager, read_manager(entry, out.size(), canonical));
    if (Manager* same = canonical ? nullptr : find_manager(out, manager)) {
      *same = std::move(manager);
    } else {
      out.push_back(std::move(manager));
    }
  }
  return out;
}

Result<Managers> read_managers(std::string_view json,
                               const std::function<bool(const Manager&)>& needed) {
  if (json.empty()) return Managers();
  const auto parse = [](std::string_view text) -> Result<Managers> {
    SKIFF_TRY(const Value list, parse_stored_json(text));
    return read_managers(list, true);
  };
  // Within a string, the quotes would be escaped.
  constexpr std::string_view kKey = R"(,"fieldsV1":{)";
  std::string headers;
  std::vector<std::string_view> fields;
  std::size_t done = 0;
  for (std::size_t at = json.find(kKey); at != json.npos; at = json.find(kKey, done)) {
    headers += json.substr(done, at - done);
    at += kKey.size() - 1;
    done = skip_json_value(json, at);
    fields.push_back(json.substr(at, done - at));
  }
  SKIFF_TRY(Managers out, parse(headers += json.substr(done)));
  if (out.size() != fields.size()) return parse(json);
  const bool may_skip = needed && out.size() < kMaxUpdaters;  // cap_updaters() may merge any entry
  for (std::size_t i = 0; i < out.size(); ++i) {
    out[i].unparsed_fields = fields[i];
    if (may_skip && fields[i].starts_with(R"({"f:)") && !needed(out[i])) continue;
    SKIFF_TRY(out[i].fields, FieldSet::read(fields[i], true));
    out[i].unparsed_fields = {};
  }
  return out;
}

std::string write_managers(Managers managers) {
  if (managers.empty()) return {};
  std::stable_sort(managers.begin(), managers.end(), [](const Manager& a, const Manager& b) {
    return std::tie(b.is_apply, a.time, a.name, a.api_version, a.subresource) <
           std::tie(a.is_apply, b.time, b.name, b.api_version, b.subresource);
  });
  constexpr std::size_t kTypicalListBytes = 1000;
  std::string out = "[";
  out.reserve(kTypicalListBytes);
  const auto add = [&out](std::string_view name, std::string_view value) {
    if (value.empty()) return;
    if (out.back() != '{') out += ',';
    append_json_string(out, name);
    out += ':';
    append_json_string(out, value);
  };
  for (const Manager& m : managers) {
    if (out.size() > 1) out += ',';
    out += '{';
    add("manager", m.name);
    add("operation", m.is_apply ? "Apply" : "Update");
    add("apiVersion", m.api_version);
    add("time", m.time);
    add("fieldsType", "FieldsV1");
    out += ",\"fieldsV1\":";
    out += m.unparsed_fields;
    if (m.unparsed_fields.empty()) m.fields.append_json(out);
    add("subresource", m.subresource);
    out += '}';
  }
  out += ']';
  return out;
}

Manager* find_manager(Managers& managers, const Manager& identity) {
  StepLimit::check_time();
  const auto found =
      std::ranges::find_if(managers, [&](const Manager& m) { return m.same_as(identity); });
  return found == managers.end() ? nullptr : &*found;
}

void cap_updaters(Managers& managers) {
  std::vector<std::size_t> updaters;
  for (std::size_t i = 0; i < managers.size(); ++i) {
    if (!managers[i].is_apply) updaters.push_back(i);
  }
  if (updaters.size() <= kMaxUpdaters) return;
  const auto sort_key = [&](std::size_t i) {
    const Manager& m = managers[i];
    return std::make_tuple(m.name != kAncientChanges, std::string_view(m.time),
                           std::string_view(m.name));
  };
  std::ranges::sort(updaters,
                    [&](std::size_t a, std::size_t b) { return sort_key(a) < sort_key(b); });
  std::size_t left = updaters.size();
  // Merge entries into the oldest one of their API version until the limit is met.
  std::vector<Manager*> oldest;
  std::vector<bool> to_remove(managers.size());
  for (const std::size_t i : updaters) {
    if (left <= kMaxUpdaters) break;
    Manager& m = managers[i];
    const auto first = std::ranges::find_if(
        oldest, [&](const Manager* o) { return o->api_version == m.api_version; });
    if (first == oldest.end()) {
      oldest.push_back(&m);
      continue;
    }
    Manager& bucket = **first;
    bucket.name = kAncientChanges;
    bucket.subresource.clear();
    bucket.time = m.time;
    bucket.fields.add(std::move(m.fields));
    to_remove[i] = true;
    --left;
  }
  std::size_t at = 0;
  std::erase_if(managers, [&](const Manager&) { return to_remove[at++]; });
}

std::string format_manager(const Manager& manager) {
  std::string out = to_json(Value(manager.name));
  if (!manager.subresource.empty()) {
    out += " with subresource " + to_json(Value(manager.subresource));
  }
  if (!manager.is_apply) out += " using " + manager.api_version;
  return out;
}

}  // namespace skiff::api
