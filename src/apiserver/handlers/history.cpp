#include "handlers/history.hpp"

#include <charconv>
#include <map>
#include <set>

#include "skiff/base/memory.hpp"
#include "skiff/registry/scan.hpp"

namespace skiff::apiserver {
namespace {

using api::Value;
using registry::Change;

constexpr std::int64_t kTypicalChanges = 500;
constexpr std::int64_t kMaxChanges = 10'000;

Result<std::int64_t> number(const http::Query& query, std::string_view name,
                            std::int64_t otherwise) {
  const std::string* text = query.find(name);
  if (!text || text->empty()) return otherwise;
  std::int64_t value = 0;
  const auto [end, error] = std::from_chars(text->data(), text->data() + text->size(), value);
  if (error != std::errc() || end != text->data() + text->size() || value < 0) {
    return Error{Code::bad_request,
                 std::string(name) + ": expected an integer, not \"" + *text + "\""};
  }
  return value;
}

std::string_view verb_name(Change::Verb verb) {
  switch (verb) {
    case Change::Verb::created:
      return "created";
    case Change::Verb::modified:
      return "modified";
    case Change::Verb::deleted:
      return "deleted";
    case Change::Verb::kept:
      return "kept";
  }
  return {};
}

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

// Returns enough of an object to identify it and to detect status-only changes.
std::string head_of(const registry::ItemPtr& item) {
  namespace scan = registry::scan;
  const std::string_view metadata = scan::find(item->value, {"metadata"});
  Value head = Value::object();
  for (const std::string_view field : {"name", "namespace", "uid", "generation"}) {
    auto value = api::parse_json(scan::find(metadata, {field}));
    head.set(field, value ? std::move(*value) : Value());
  }
  return "{\"metadata\":" + api::to_json(head) + "}";
}

// The objects go in as the bytes they are.
void append_change(std::string& out, const Change& c, bool with_previous, bool heads) {
  Value head = Value::object({{"revision", c.revision}, {"verb", verb_name(c.verb)}});
  if (c.time != WallTime{}) head.set("time", format_micro_time(c.time));
  if (!c.author.empty()) head.set("author", c.author);
  head.set("group", c.resource->group);
  head.set("version", c.resource->version);
  head.set("resource", c.resource->plural);
  std::string text = api::to_json(head);
  text.pop_back();
  out += text + ",\"object\":" + (heads ? head_of(c.item) : c.item->value);
  if (heads && c.previous) {
    out += ",\"previous\":" + head_of(c.previous);
  } else if (with_previous) {
    out += ",\"previous\":" + c.previous->value;
  }
  out += '}';
}

}  // namespace

std::unique_ptr<const HistoryRequest> parse_history_request(registry::Catalog& catalog,
                                                            const http::Request& request) {
  if (request.path != "/skiff/v1/history") return nullptr;
  const http::Query& query = request.query;
  Attributes a;
  a.group = query.get("group");
  a.resource = query.get("resource");
  a.subresource = "history";
  a.ns = query.get("namespace");
  a.name = query.get("name");
  a.verb = a.name.empty() ? "list" : "get";
  Result<registry::Target> target = history_target(catalog, query.get("version"), a);
  a.narrow("", "");  // history has no selectors
  return std::make_unique<HistoryRequest>(HistoryRequest{std::move(a), std::move(target)});
}

// A request for all resources is authorized as "*", which a webhook that denies access to one
// resource does not recognize.
Task<void> HistoryHandler::drop_forbidden_changes(Context* c, std::vector<Change>* changes) {
  std::map<const api::Resource*, bool> allowed;
  Attributes a = c->history->attributes;
  for (const Change& change : *changes) {
    if (allowed.contains(change.resource.get())) continue;
    a.group = change.resource->group;
    a.resource = change.resource->plural;
    const Authorization result = co_await authorizer_.authorize(c->user.get(), &a);
    allowed[change.resource.get()] = result.allowed();
    if (!result.allowed()) c->warnings.push_back(forbidden_error(*c->user, a).message);
  }
  std::erase_if(*changes, [&](const Change& change) { return !allowed[change.resource.get()]; });
}

Task<Result<http::Response>> HistoryHandler::serve(Context* c) {
  const http::Query& q = c->request.query;
  if (!c->history->target) co_return c->history->target.error();
  const registry::Target target = *c->history->target;
  if (!q.get("fieldSelector").empty() || !q.get("labelSelector").empty()) {
    c->warnings.emplace_back("history does not support selectors; the result is not filtered");
  }
  SKIFF_CO_TRY(const std::int64_t limit, number(q, "limit", kTypicalChanges));
  registry::HistoryOptions options;
  options.limit = static_cast<std::size_t>(limit == 0 ? kMaxChanges : std::min(limit, kMaxChanges));
  SKIFF_CO_TRY(options.after, number(q, "after", 0));
  SKIFF_CO_TRY(options.until, number(q, "until", 0));
  const auto lock = co_await reading_.lock();
  if (MemoryMonitor::available() < MemoryMonitor::limit() / 8) co_return low_memory_error();
  SKIFF_CO_TRY(const store::Revision start, co_await history_access_.history_start(c));
  options.after = std::max(options.after, start);
  SKIFF_CO_TRY(registry::History found, co_await registry_.history(target, options));
  found.compacted = std::max(found.compacted, start);
  if (found.truncated) {
    c->warnings.emplace_back(
        "older changes are omitted because of their size; name an object, or set the until "
        "parameter");
  }
  if (!target.resource) co_await drop_forbidden_changes(c, &found.changes);
  std::string out = "{\"revision\":" + std::to_string(found.revision) +
                    ",\"compacted\":" + std::to_string(found.compacted) + ",\"changes\":[";
  const bool heads = q.get("objects") == "heads";
  std::set<std::string_view> seen;  // objects whose previous change is in the response
  for (const Change& change : found.changes) {
    if (out.back() != '[') out += ',';
    append_change(out, change, change.previous && !seen.contains(change.item->key), heads);
    seen.insert(change.item->key);
  }
  out += "]}";
  co_return json_text_response(std::move(out));
}

}  // namespace skiff::apiserver
