#include "undo_target.hpp"

#include <fmt/format.h>

#include "restore.hpp"
#include "skiff/api/view.hpp"
#include "skiff/lib/base/seconds.hpp"
#include "skiff/lib/base/text.hpp"
#include "undo_admission.hpp"
#include "undo_rollback.hpp"

namespace skiff::history {
namespace {

using Changes = std::span<const Change>;  // of one object, oldest first

Changes up_to(Changes changes, std::int64_t revision) {
  return {changes.begin(), std::ranges::upper_bound(changes, revision, {}, &Change::revision)};
}

// The object's deletion, whoever requested it, else a user's last change to a restorable field,
// else a controller's.
const Change* last_significant_change(Changes changes) {
  const Change* fallback = nullptr;
  for (auto c = changes.rbegin(); c != changes.rend(); ++c) {
    if (c->verb == "kept") continue;
    const bool insignificant = c->verb == "modified" && !c->previous.is_null() &&
                               equal_in_restorable_fields(*c->resource, c->previous, c->object);
    // A deletion that waits for finalizers is a modification, followed by a controller's deletion.
    if (starts_deletion(*c)) return &*c;
    if (insignificant || api::ObjectView(c->previous).deleting()) continue;
    if (!is_by_system_component(*c) || changes.back().verb == "deleted") return &*c;
    if (fallback == nullptr) fallback = &*c;
  }
  return fallback;
}

// 0 unless the change is an undo.
std::int64_t revision_restored_by(const Change& c) {
  const std::string_view author = c.author;
  return restored_revision(author.substr(author.rfind('/') + 1));
}

// Like last_significant_change(), but an undo stands for the state that it restored.
const Change* last_effective_change(Changes changes) {
  while (const Change* c = last_significant_change(changes)) {
    const std::int64_t restored = revision_restored_by(*c);
    if (restored <= 0 || restored >= c->revision) return c;
    changes = up_to(changes, restored);
  }
  return nullptr;
}

// Explains why undo does not revert the creation that ends `changes`.
Error creation_error(const NamedResource& named, Changes changes) {
  const api::Resource& r = *named.resource;
  const std::string name = shown_name(r, named.name.value());
  const std::int64_t revision = changes.back().revision;
  if (const Change* deletion = last_significant_change(up_to(changes, revision - 1))) {
    const bool has_contents = r.is("", "namespaces") || r.is("", "persistentvolumeclaims");
    return bad_request(
        fmt::format("{} was deleted and created again; to restore the earlier one, {}run the same "
                    "command with --before-revision {}",
                    name, has_contents ? "delete this one and " : "", deletion->revision));
  }
  return bad_request(fmt::format(
      "nothing to undo: {} is as it was created at revision {}; kubectl delete removes it", name,
      revision));
}

}  // namespace

Result<Change> change_to_revert(const NamedResource& named, const History& h, std::int64_t steps) {
  const std::string name = shown_name(*named.resource, named.name.value());
  Changes changes = h.changes;
  for (std::int64_t step = 1;; ++step) {
    const Change* c = last_effective_change(changes);
    const std::string note = c == nullptr ? missing_history_note(h.compacted) : "";
    if (step > 1 && (c == nullptr || c->verb == "created")) {
      return bad_request(
          fmt::format("{} can go back only as far as --steps {}{}", name, step - 1, note));
    }
    if (h.changes.empty()) {
      return bad_request(fmt::format("{}: {} does not exist and has no history{}",
                                     note.empty() ? "nothing to undo" : "cannot undo", name, note));
    }
    if (c == nullptr) {
      return bad_request(fmt::format("cannot undo: {} has not changed since revision {}{}", name,
                                     h.complete_after, note));
    }
    if (c->verb == "created") return creation_error(named, up_to(changes, c->revision));
    if (step == steps) return *c;
    changes = up_to(changes, c->revision - 1);
  }
}

Task<Result<NamespaceFate>> namespace_fate(Session* s) {
  const NamedResource named{api::find_resource("", "v1", "namespaces"), s->ns};
  SKIFF_CO_TRY(const History h, co_await fetch_history(s, named, {}));
  NamespaceFate fate;
  const Change* last = last_significant_change(h.changes);
  if (last == nullptr) co_return fate;
  if (h.changes.back().verb == "deleted") {
    const auto annotations = api::object_meta(last->object).annotations();
    fate.before_deletion = parse_integer<std::int64_t>(annotations[kRolledBackAnnotation])
                               .value_or(last->revision - 1);
  } else if (last->verb == "created") {
    fate.recreated = last->revision;
    fate.restored = revision_restored_by(*last);
  }
  co_return fate;
}

Task<Result<RevisionAtTime>> revision_at_time(Session* s, NamedResource named, WallTime time) {
  std::optional<Change> next;  // the first change after `time`
  std::optional<Change> last;  // the one before that
  const std::function<bool(const Change&)> visit = [&](const Change& c) {
    const Result<WallTime> changed = parse_clamped_time(c.time);
    (changed && *changed > time ? next : last) = c;
    return !last;
  };
  SKIFF_CO_TRY(const std::int64_t compacted, co_await visit_history(s, named, visit));
  if (last && last->time.empty() && last->verb != "kept") {
    co_return bad_request(
        fmt::format("the time of revision {} is not known; use --to-revision", last->revision));
  }
  const bool whole_namespace = named.resource == nullptr;
  const std::string name =
      whole_namespace ? "namespace " + s->ns : shown_name(*named.resource, named.name.value());
  if (!next && !last)
    co_return bad_request(name + " has no retained changes" + missing_history_note(compacted));
  if (next && next->verb == "created" &&
      (!whole_namespace || next->resource->is("", "namespaces"))) {
    co_return bad_request(name + " did not exist at " + format_time(time));
  }
  const std::int64_t revision = next ? next->revision - 1 : std::max(last->revision, compacted);
  co_return RevisionAtTime{revision, compacted > 1 && (!last || last->verb == "kept")};
}

}  // namespace skiff::history
