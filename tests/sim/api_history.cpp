// The revisions give the order of all changes, so linearizability needs no search: each call is
// placed at the earliest revision that explains its answer and follows every call that preceded it.
#include "api_history.hpp"

#include <fmt/format.h>

#include <set>

#include "skiff/api/value.hpp"

namespace skiff::sim {
namespace {

using store::Revision;
using Verb = ApiCall::Verb;

constexpr std::string_view kMapKeys = "/core/configmaps/default/";
constexpr std::string_view kSecretKeys = "/core/secrets/default/";
constexpr std::string_view kQuotaKeys = "/core/resourcequotas/default/";
constexpr std::string_view kPodKeys = "/core/pods/default/";

class ApiChecker {
 public:
  ApiChecker(const Checker& checker, World& world) : checker_(checker), world_(world) {
    for (const auto& [revision, version] : checker.committed()) {
      if (!version.item->key.starts_with(kMapKeys)) continue;
      const api::Value map = api::parse_json(version.item->value).value();
      changes_.push_back({version.item->key.substr(kMapKeys.size()), revision,
                          map["data"]["v"].as_string(), version.erase});
      by_name_[changes_.back().name][revision] = changes_.back();
    }
  }

  void check_calls(const ApiHistory& history) {
    if (history.empty()) report("no-answers", "no request got an answer");
    std::vector<Revision> floors(1, 0);  // [n]: the first n calls have observed this revision
    for (const ApiCall& call : history) {
      const Revision floor = floors[call.predecessors];
      const std::optional<Revision> point = linearize(call, floor);
      floors.push_back(std::max(floors.back(), point.value_or(0)));
      if (point) continue;
      report(check_of(call), fmt::format("{}, which was true at no revision from {} to {}",
                                         call.description, floor, call.newest));
    }
  }

  void check_limits() {
    bool has_quota = false;
    std::set<std::string> secrets;
    std::map<std::string, std::set<std::string>> evicted;  // by budget
    for (const auto& [revision, version] : checker_.committed()) {
      const std::string& key = version.item->key;
      if (key.starts_with(kQuotaKeys)) has_quota = true;
      if (key.starts_with(kSecretKeys) && version.erase) {
        secrets.erase(key);
      } else if (key.starts_with(kSecretKeys)) {
        if (!secrets.insert(key).second || !has_quota || secrets.size() <= kSecretQuota) continue;
        report("quota", fmt::format("{} Secrets exist at revision {}", secrets.size(), revision));
      } else if (key.starts_with(kPodKeys)) {
        const api::Value pod = api::parse_json(version.item->value).value();
        if (!version.erase && !pod["metadata"].has("deletionTimestamp")) continue;
        std::set<std::string>& pods = evicted[key.substr(0, key.rfind('-'))];
        pods.insert(key);
        if (pods.size() > 1) report("disruption-budget", key + " is the second pod to be evicted");
      }
    }
  }

 private:
  static const char* check_of(const ApiCall& call) {
    if (call.verb == Verb::watch) return "api-watch";
    if (call.verb == Verb::get || call.verb == Verb::list) return "api-read";
    return call.status / 100 == 2 ? "api-write" : "api-refusal";
  }

  void report(const char* check, std::string text) {
    if (reported_.insert(check).second) world_.violation(check, std::move(text));
  }

  // Null if the object does not exist at that revision.
  const ApiVersion* version_at(const std::string& name, Revision revision) {
    const auto& versions = by_name_[name];
    const auto after = versions.upper_bound(revision);
    if (after == versions.begin() || std::prev(after)->second.deleted) return nullptr;
    return &std::prev(after)->second;
  }

  // The earliest revision from `floor` to `ceiling` at which `holds` is true of the object.
  template <class Predicate>
  std::optional<Revision> earliest(const std::string& name, Revision floor, Revision ceiling,
                                   Predicate holds) {
    if (holds(version_at(name, floor))) return floor;
    const auto& versions = by_name_[name];
    for (auto it = versions.upper_bound(floor); it != versions.end() && it->first <= ceiling;
         ++it) {
      if (holds(version_at(name, it->first))) return it->first;
    }
    return std::nullopt;
  }

  std::optional<Revision> linearize(const ApiCall& call, Revision floor) {
    const auto absent = [](const ApiVersion* v) { return v == nullptr; };
    const auto other = [&](const ApiVersion* v) { return v && v->revision != call.expected; };
    if (call.status == 404) return earliest(call.name, floor, call.newest, absent);
    if (call.status == 409) return earliest(call.name, floor, call.newest, other);
    if (call.status / 100 != 2) return std::nullopt;
    switch (call.verb) {
      case Verb::list:
        return linearize_list(call, floor);
      case Verb::watch:
        return is_next_events(call) ? std::optional(floor) : std::nullopt;
      case Verb::remove: {
        const auto exists = earliest(call.name, floor, call.newest, other);
        return exists ? earliest(call.name, *exists, call.newest, absent) : std::nullopt;
      }
      case Verb::remove_all:  // not atomic, as upstream
        for (const auto& [name, versions] : by_name_) {
          if (!earliest(name, floor, call.newest, absent)) return std::nullopt;
        }
        return floor;
      default:
        return linearize_object(call, floor);
    }
  }

  // A write that changes nothing counts as a read.
  std::optional<Revision> linearize_object(const ApiCall& call, Revision floor) {
    const ApiVersion& got = call.returned.at(0);
    if (call.verb != Verb::get && got.value != call.value) return std::nullopt;
    const ApiVersion* before = version_at(call.name, got.revision - 1);
    if (call.verb == Verb::create && (before || got.revision <= floor)) return std::nullopt;
    if (call.expected != 0 && got.revision != call.expected) {
      if (!before || before->revision != call.expected || got.revision <= floor)
        return std::nullopt;
    }
    return earliest(call.name, floor, call.newest,
                    [&](const ApiVersion* v) { return v && *v == got; });
  }

  std::optional<Revision> linearize_list(const ApiCall& call, Revision floor) {
    std::vector<ApiVersion> items;
    for (const auto& [name, versions] : by_name_) {
      if (const ApiVersion* v = version_at(name, call.list_revision)) items.push_back(*v);
    }
    if (call.list_revision < floor || items != call.returned) return std::nullopt;
    return call.list_revision;
  }

  bool is_next_events(const ApiCall& call) const {
    const auto next = std::ranges::upper_bound(changes_, call.expected, {}, &ApiVersion::revision);
    return std::ssize(call.returned) <= changes_.end() - next &&
           std::equal(call.returned.begin(), call.returned.end(), next);
  }

  const Checker& checker_;
  World& world_;
  std::vector<ApiVersion> changes_;  // by revision
  std::map<std::string, std::map<Revision, ApiVersion>> by_name_;
  std::set<std::string> reported_;
};

}  // namespace

void check_api_history(const ApiHistory& history, const Checker& checker, World& world) {
  ApiChecker api(checker, world);
  api.check_calls(history);
  api.check_limits();
}

}  // namespace skiff::sim
