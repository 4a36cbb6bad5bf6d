#include "history_route.hpp"

#include <map>

#include "change_log.hpp"
#include "history_reads.hpp"
#include "skiff/controlplane/registry/scan.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/base/mutex.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::history {
namespace {

using api::Value;
using apiserver::Attributes;
using apiserver::RouteCall;

constexpr std::int64_t kDefaultLimit = 500;
constexpr std::int64_t kMaxChanges = 10'000;

Result<std::int64_t> query_number(const http::Query& query, std::string_view name,
                                  std::int64_t fallback) {
  const std::string* text = query.find(name);
  if (!text || text->empty()) return fallback;
  const std::int64_t value = parse_integer<std::int64_t>(*text).value_or(-1);
  if (value < 0) {
    return bad_request(std::string(name) + ": expected an integer, not \"" + *text + "\"");
  }
  return value;
}

// In the order of StoredChange::Verb.
constexpr const char* kVerbNames[] = {"created", "modified", "deleted", "kept"};

// Resolves the resource that `a` names, if any, and corrects `a` to the scope that is served.
Result<registry::Target> history_target(registry::Catalog& catalog, std::string_view version,
                                        Attributes& a) {
  registry::Target target;
  if (a.resource.empty()) {
    const bool narrowed = !a.name.empty() || !a.group.empty() || !version.empty();
    a.resource = a.group = "*";
    if (narrowed)
      return Error{Code::bad_request, "history: name, group and version require a resource"};
  } else {
    target.resource = version.empty() ? catalog.stored(a.group, a.resource)
                                      : catalog.find(a.group, version, a.resource);
    if (!target.resource) {
      return Error{Code::not_found,
                   "unknown resource \"" + a.resource + "\" in API group \"" + a.group + "\""};
    }
    if (!target.resource->namespaced) {
      a.ns.clear();
    } else if (a.ns.empty() && !a.name.empty()) {
      return Error{Code::bad_request, "history: the namespace of the object is missing"};
    }
  }
  if ((a.ns + a.name).find('/') != std::string::npos) {
    return Error{Code::bad_request, "history: namespace and name must not contain '/'"};
  }
  target.ns = a.ns;
  target.name = a.name;
  return target;
}

// Returns enough of an object to identify it and to detect status-only changes and deletions.
std::string identity_json(const registry::ItemPtr& item) {
  namespace scan = registry::scan;
  const std::string_view metadata = scan::find(item->value, {"metadata"});
  Value fields = Value::object();
  for (const std::string_view field :
       {"name", "namespace", "uid", "generation", "deletionTimestamp"}) {
    auto value = api::parse_json(scan::find(metadata, {field}));
    fields.set(field, value ? std::move(*value) : Value());
  }
  return "{\"metadata\":" + api::to_json(fields) + "}";
}

// Copies the stored bytes of the objects, without parsing them.
void append_change(std::string& out, const StoredChange& c, bool with_previous,
                   bool identity_only) {
  std::string text =
      api::record_json(Change{.revision = c.revision,
                              .time = c.time == WallTime{} ? "" : format_micro_time(c.time),
                              .author = std::string(c.author),
                              .verb = kVerbNames[static_cast<std::size_t>(c.verb)],
                              .group = std::string(c.resource->group),
                              .version = std::string(c.resource->version),
                              .plural = std::string(c.resource->plural)});
  text.pop_back();
  out += text + ",\"object\":" + (identity_only ? identity_json(c.item) : c.item->value);
  if (identity_only && c.previous) {
    out += ",\"previous\":" + identity_json(c.previous);
  } else if (with_previous) {
    out += ",\"previous\":" + c.previous->value;
  }
  out += '}';
}

struct Selection {
  Attributes attributes;
  Result<registry::Target> target;  // an error is reported only after authorization
};

Selection parse_selection(registry::Catalog& catalog, const http::Query& query) {
  Attributes a;
  a.group = query.get("group");
  a.resource = query.get("resource");
  a.subresource = "history";
  a.ns = query.get("namespace");
  a.name = query.get("name");
  a.verb = a.name.empty() ? "list" : "get";
  Result<registry::Target> target = history_target(catalog, query.get("version"), a);
  a.narrow("", "");  // history has no selectors
  return {std::move(a), std::move(target)};
}

// A request for all resources is authorized as "*", which a webhook that denies access to one
// resource does not recognize.
Task<void> drop_forbidden_changes(RouteCall* call, std::vector<StoredChange>* changes) {
  std::map<const api::Resource*, bool> allowed;
  Attributes a = call->attributes();
  for (const StoredChange& change : *changes) {
    if (allowed.contains(change.resource.get())) continue;
    a.group = change.resource->group;
    a.resource = change.resource->plural;
    const Result<void> result = co_await call->authorize(a);
    allowed[change.resource.get()] = result.has_value();
    if (!result) call->warn(result.error().message);
  }
  std::erase_if(*changes, [&](const StoredChange& c) { return !allowed[c.resource.get()]; });
}

// `read_mutex` serializes requests, because each may read a large share of the available memory
// from the log.
Task<Result<void>> serve_history(registry::Registry* registry, Mutex* read_mutex, RouteCall* call) {
  const http::Query& q = call->request().query;
  const Selection selection = parse_selection(registry->catalog(), q);
  if (selection.attributes != call->attributes()) {
    co_return unavailable("history: the definition of the resource changed during the request");
  }
  if (!selection.target) co_return selection.target.error();
  const registry::Target& target = *selection.target;
  if (!q.get("fieldSelector").empty() || !q.get("labelSelector").empty()) {
    call->warn("history does not support selectors; the result is not filtered");
  }
  SKIFF_CO_TRY(const std::int64_t limit, query_number(q, "limit", kDefaultLimit));
  ChangeLogOptions options;
  options.limit = static_cast<std::size_t>(limit == 0 ? kMaxChanges : std::min(limit, kMaxChanges));
  SKIFF_CO_TRY(options.after, query_number(q, "after", 0));
  SKIFF_CO_TRY(options.until, query_number(q, "until", 0));
  options.users_only = q.get("authors") == "users";
  if (!options.users_only && !q.get("authors").empty())
    co_return bad_request("authors: expected \"users\"");
  const auto lock = co_await read_mutex->lock();
  if (memory_pressure() >= Pressure::critical) co_return low_memory_error();
  SKIFF_CO_TRY(const Revision oldest_visible, co_await call->visible_after());
  options.after = std::max(options.after, oldest_visible);
  SKIFF_CO_TRY(ChangeLog found, co_await read_change_log(registry, target, options));
  found.compacted = std::max(found.compacted, oldest_visible);
  if (found.truncated) {
    call->warn(
        "older changes are omitted because of their size; name an object, or set the until "
        "parameter");
  }
  if (!target.resource) co_await drop_forbidden_changes(call, &found.changes);
  std::string out =
      api::record_json(History{{}, found.revision, found.compacted, found.complete_after});
  out.resize(out.rfind(']'));
  const bool identity_only = q.get("objects") == "heads";
  std::map<std::string_view, Revision> seen;  // the last change of each object in the response
  for (const StoredChange& change : found.changes) {
    if (out.back() != '[') out += ',';
    const Revision last = std::exchange(seen[change.item->key], change.revision);
    append_change(out, change, change.previous && last != change.previous_revision, identity_only);
  }
  out += "]}";
  call->respond(apiserver::json_text_response(std::move(out)));
  co_return Result<void>();
}

}  // namespace

apiserver::Route history_route(registry::Registry& registry) {
  const auto read_mutex = std::make_shared<Mutex>(registry.env().executor);
  apiserver::Route route{.path = "/skiff/v1/history",
                         .subject = apiserver::Route::Subject::cluster};
  route.attributes = [&registry](const http::Request& request) {
    return parse_selection(registry.catalog(), request.query).attributes;
  };
  route.serve = [&registry, read_mutex](RouteCall* call) {
    return serve_history(&registry, read_mutex.get(), call);
  };
  return route;
}

}  // namespace skiff::history
