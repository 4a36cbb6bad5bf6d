#include "skiff/features/history/search.hpp"

#include "history_reads.hpp"
#include "skiff/api/stored_json.hpp"
#include "skiff/api/view.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/connection.hpp"

namespace skiff::history {
namespace {

// Also stores the revision of the first response in `found`.
Task<Result<History>> fetch_even_if_stale(client::HttpClient* client, client::Ref subject,
                                          HistoryPage page, FoundChanges* found) {
  http::ClientRequest request{
      .url = history_path(subject, page), .timeout = 1min, .max_body = api::kMaxListBytes};
  request.headers.add("Skiff-Allow-Stale", "true");
  SKIFF_CO_TRY(const api::Value response,
               cmdutil::json_of(co_await client->request(std::move(request))));
  SKIFF_CO_TRY(History history, decode_history(response));
  if (found->revision == 0) found->revision = history.revision;
  co_return history;
}

// Returns nullopt if only status or system metadata changed.
std::optional<ShownChange> shown_change(const Change& c) {
  const api::ObjectView object(c.object);
  ShownChange shown{.revision = c.revision,
                    .time = c.time,
                    .author = c.author,
                    .verb = starts_deletion(c) ? "deleted" : c.verb,
                    .group = c.group,
                    .plural = c.plural,
                    .kind = std::string(c.object["kind"].as_string_or(c.plural)),
                    .ns = object.ns(),
                    .name = object.name()};
  const std::optional<ComparedStates> states = compared_states(c, /*show_all=*/false);
  if (!states) return shown;
  const bool secret = c.group.empty() && c.plural == "secrets";
  shown.fields = shown_fields(states->before, states->after, secret);
  if (shown.fields.empty() && shown.verb == "modified") return std::nullopt;
  return shown;
}

// Hidden values are not searched, because a match would reveal them.
bool has_words(const ShownChange& c, const std::vector<std::string>& words) {
  if (words.empty()) return true;
  std::string text =
      fmt::format("{} {} {}/{} {} {}", c.kind, c.plural, c.ns, c.name, c.verb, c.author);
  for (const ShownField& field : c.fields)
    text +=
        fmt::format(" {} {} {}", field.path, field.before.value_or(""), field.after.value_or(""));
  text = lower(text);
  return std::ranges::all_of(words, [&](const std::string& word) { return text.contains(word); });
}

}  // namespace

Task<Result<FoundChanges>> search_changes(client::HttpClient* client, ChangeSearch search) {
  const std::string lower_words = lower(search.words);
  const auto words = split_nonempty<std::string>(lower_words, " \t");
  FoundChanges found;
  const HistoryFetch fetch = [&](client::Ref subject, HistoryPage page) {
    return fetch_even_if_stale(client, std::move(subject), page, &found);
  };
  const ChangeVisitor collect = [&](const Change& c) {
    // A later search reports what was written after this one began.
    if (c.revision > found.revision || c.revision <= search.after) return true;
    if (!search.with_controllers && is_by_system_component(c)) return true;
    std::optional<ShownChange> shown = shown_change(c);
    if (!shown || !has_words(*shown, words)) return true;
    if (std::ssize(found.changes) >= search.limit && c.revision != found.changes.back().revision) {
      found.more_until = c.revision;
      return false;
    }
    if (!search.with_fields) shown->fields.clear();
    found.changes.push_back(std::move(*shown));
    return true;
  };
  const HistoryPage range{
      .after = search.after, .until = search.until, .users_only = !search.with_controllers};
  SKIFF_CO_TRY(found.compacted, co_await walk_history(fetch, search.subject, range, collect));
  co_return found;
}

}  // namespace skiff::history
