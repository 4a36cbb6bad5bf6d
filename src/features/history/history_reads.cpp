#include "history_reads.hpp"

#include <fmt/format.h>

#include "authors.hpp"
#include "diff.hpp"
#include "skiff/api/view.hpp"
#include "skiff/lib/base/seconds.hpp"

namespace skiff::history {
namespace {

using api::Value;

constexpr std::int64_t kChangesPerPage = 1000;
// The server reads every change in the requested revisions, however few it returns.
constexpr std::int64_t kRevisionsPerPage = 10'000;

// The Namespace object is cluster-scoped, so the user may lack permission for its history.
Task<Result<std::vector<Change>>> changes_of_namespace_object(const HistoryFetch* fetch,
                                                              std::string ns, HistoryPage range) {
  const client::Ref subject{.version = "v1", .resource = "namespaces", .name = std::move(ns)};
  Result<History> h = co_await (*fetch)(subject, range);
  if (!h && h.error().code == Code::forbidden) co_return std::vector<Change>();
  if (!h) co_return h.error();
  std::erase_if(h->changes, [](const Change& c) { return c.verb == "kept"; });
  co_return std::move(h->changes);
}

// Sets each missing `previous` to the state after the object's preceding change in the list.
void link_previous_states(std::vector<Change>& changes) {
  std::map<std::string, Value> last;
  for (Change& c : changes) {
    const api::ObjectView object(c.object);
    Value& state = last[fmt::format("{}/{}/{}/{}", c.group, c.plural, object.ns(), object.name())];
    if (c.previous.is_null() && c.verb != "created") c.previous = std::move(state);
    state = c.object;
  }
}

client::Ref subject_of(const Session& s, const NamedResource& named) {
  client::Ref subject;
  if (named.resource != nullptr) subject = s.ref_of(*named.resource, named.name.value_or(""));
  const bool namespaced = named.resource == nullptr || named.resource->namespaced;
  const bool all_namespaces = !named.name && s.request.all_namespaces;
  subject.ns = namespaced && !all_namespaces ? s.ns : "";
  return subject;
}

Task<Result<History>> fetch_with_resources(Session* s, client::Ref subject, HistoryPage page) {
  SKIFF_CO_TRY(const Value document, co_await s->get(history_path(subject, page)));
  SKIFF_CO_TRY(History out, decode_history(document));
  std::vector<Change> received = std::exchange(out.changes, {});
  for (Change& c : received) {
    c.resource = api::find_resource(c.group, c.version, c.plural);
    if (c.resource == nullptr) SKIFF_CO_CHECK(co_await discover_resources(s));
    for (const api::Resource& r : s->discovered_resources) {
      if (c.resource == nullptr && r.is(c.group, c.plural)) c.resource = &r;
    }
    if (c.resource == nullptr) continue;  // its CRD has been deleted
    out.changes.push_back(std::move(c));
  }
  co_return out;
}

}  // namespace

bool starts_deletion(const Change& c) {
  return api::ObjectView(c.object).deleting() && !c.previous.is_null() &&
         !api::ObjectView(c.previous).deleting();
}

bool is_by_system_component(const Change& c) { return is_system_author(c.author); }

std::optional<ComparedStates> compared_states(const Change& c, bool show_all) {
  const auto shown = [&](const Value& v) { return show_all ? v : without_status_and_versions(v); };
  if (c.verb == "created")
    return ComparedStates{Value::object(), without_type_and_metadata(shown(c.object))};
  if (c.verb != "modified" || c.previous.is_null() || starts_deletion(c)) return std::nullopt;
  return ComparedStates{shown(c.previous), shown(c.object)};
}

std::string history_path(const client::Ref& subject, HistoryPage page) {
  http::Query query;
  if (!subject.resource.empty()) {
    query.add("group", subject.group);
    query.add("version", subject.version);
    query.add("resource", subject.resource);
  }
  if (!subject.name.empty()) query.add("name", subject.name);
  if (!subject.ns.empty()) query.add("namespace", subject.ns);
  query.add("limit", fmt::to_string(page.limit));
  if (page.after != 0) query.add("after", fmt::to_string(page.after));
  if (page.until != 0) query.add("until", fmt::to_string(page.until));
  if (page.users_only) query.add("authors", "users");
  return "/skiff/v1/history?" + query.to_string();
}

Result<History> decode_history(const Value& response) {
  SKIFF_TRY(History history, api::decode_record<History>(response));
  link_previous_states(history.changes);
  return history;
}

Task<Result<History>> fetch_history(Session* s, NamedResource named, HistoryPage page) {
  return fetch_with_resources(s, subject_of(*s, named), page);
}

Task<Result<std::int64_t>> walk_history(HistoryFetch fetch, client::Ref subject, HistoryPage range,
                                        ChangeVisitor visit) {
  std::vector<Change> of_namespace;
  if (subject.resource.empty() && !subject.ns.empty()) {
    SKIFF_CO_TRY(of_namespace, co_await changes_of_namespace_object(&fetch, subject.ns, range));
  }
  HistoryPage page = range;
  page.limit = kChangesPerPage;
  while (true) {
    SKIFF_CO_TRY(History h, co_await fetch(subject, page));
    const bool is_last = h.complete_after <= std::max(h.compacted, range.after);
    while (!of_namespace.empty() && (is_last || of_namespace.back().revision > h.complete_after)) {
      h.changes.push_back(std::move(of_namespace.back()));
      of_namespace.pop_back();
    }
    std::ranges::stable_sort(h.changes, std::greater<>(), &Change::revision);
    for (const Change& c : h.changes) {
      // It only says that the page is empty.
      if (c.verb == "kept" && (page.until != 0 || page.after != 0)) continue;
      if (!visit(c)) co_return h.compacted;
    }
    if (is_last) co_return h.compacted;
    page.until = h.complete_after;
    page.after = std::max(page.until - kRevisionsPerPage, range.after);
  }
}

Task<Result<std::int64_t>> visit_history(Session* s, NamedResource named, ChangeVisitor visit) {
  const auto fetch = [s](client::Ref subject, HistoryPage page) {
    return fetch_with_resources(s, std::move(subject), page);
  };
  return walk_history(fetch, subject_of(*s, named), {}, std::move(visit));
}

std::string missing_history_note(std::int64_t compacted) {
  if (compacted <= 1) return "";
  return fmt::format(
      "; the history before revision {} is not available: the server discards changes that are "
      "older than --history, that precede a restore, or that exceed --history-bytes, from the "
      "largest namespaces first",
      compacted);
}

static bool is_local_time_utc(WallTime time) {
  const std::time_t seconds =
      std::chrono::duration_cast<std::chrono::seconds>(time.time_since_epoch()).count();
  std::tm local{};
  return ::localtime_r(&seconds, &local) != nullptr && local.tm_gmtoff == 0;
}

Result<TimeSpan> parse_past_time(const std::string& text, WallTime now) {
  const bool as_shown = text.size() > 10 && text[10] == ' ';
  const std::string bare =
      text.ends_with(" UTC") && text.size() > 15 ? text.substr(0, text.size() - 4) : text;
  Result<WallTime> time =
      parse_clamped_time(as_shown ? bare.substr(0, 10) + "T" + bare.substr(11) + "Z" : text);
  if (const auto age = cmdutil::parse_duration(text)) {
    time = now - std::chrono::duration_cast<WallTime::duration>(*age);
  }
  if (!time) {
    return bad_request(
        "expected an age such as 10m or 2h, an RFC 3339 time, or a time in UTC "
        "as skiff history shows it");
  }
  if (as_shown && bare == text && !is_local_time_utc(*time)) {
    return bad_request(
        "that time names no zone; add UTC, as skiff history shows it, or write it with your "
        "offset, as in 2027-01-31T09:30:00+01:00");
  }
  if (*time > now) {
    return bad_request("that is in the future; it is " + format_time(now) + " now");
  }
  return TimeSpan{*time, as_shown ? *time + 1s - 1us : *time};
}

}  // namespace skiff::history
