#include "authz/missing_rules.hpp"

#include <map>
#include <set>

#include "skiff/api/codec.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

class MissingRules {
 public:
  explicit MissingRules(const std::vector<const PolicyRule*>& owned) : owned_(owned) {}

  // These return false once a limit is reached.
  bool add(const PolicyRule& rule) {
    if (PolicyRule::covered(rule, owned_, work_)) return true;
    for (const std::string& group : rule.groups) {
      for (const std::string& resource : rule.resources) {
        if (!add_resource(rule, group, resource)) return false;
      }
    }
    for (const std::string& url : rule.urls) {
      for (const std::string& verb : rule.verbs) {
        const std::string subject = fmt::format("NonResourceURLs:{}", quoted_list({&url, 1}));
        // Upstream gives each verb of a URL its own line.
        if (!add_verbs({.urls = {url}}, {&verb, 1}, {subject, verb})) return false;
      }
    }
    return true;
  }

  std::string text() const {
    std::set<std::string> lines;
    for (const auto& [key, verbs] : verbs_)
      lines.insert(fmt::format("{{{}, Verbs:{}}}", key.first, quoted_list(verbs)));
    return join(std::vector(lines.begin(), lines.end()), "\n");
  }

 private:
  using Line = std::pair<std::string, std::string>;  // its subject, and what tells it from others

  bool add_resource(const PolicyRule& rule, const std::string& group, const std::string& resource) {
    const std::string subject = fmt::format("APIGroups:{}, Resources:{}", quoted_list({&group, 1}),
                                            quoted_list({&resource, 1}));
    PolicyRule part{.groups = {group}, .resources = {resource}};
    if (rule.names.empty()) return add_verbs(part, rule.verbs, {subject, ""});
    return std::ranges::all_of(rule.names, [&](const std::string& name) {
      part.names = {name};
      return add_verbs(part, rule.verbs,
                       {fmt::format("{}, ResourceNames:{}", subject, quoted_list(part.names)), ""});
    });
  }

  bool add_verbs(PolicyRule part, std::span<const std::string> verbs, const Line& line) {
    for (const std::string& verb : verbs) {
      part.verbs = {verb};
      const bool is_held = PolicyRule::covered(part, owned_, work_);
      if (!work_.spend(line.first.size() + verb.size())) return false;
      if (is_held) continue;
      const bool is_new = !verbs_.contains(line);
      if (!bytes_.spend(verb.size() + 3 + (is_new ? line.first.size() : 0))) return false;
      if (!contains(verbs_[line], verb)) verbs_[line].push_back(verb);
    }
    return true;
  }

  const std::vector<const PolicyRule*>& owned_;
  Budget work_{5'000'000};
  Budget bytes_{32U << 10U};
  std::map<Line, std::vector<std::string>> verbs_;
};

}  // namespace

std::string describe_missing_rules(std::span<const PolicyRule> granted,
                                   const std::vector<const PolicyRule*>& owned) {
  MissingRules missing(owned);
  const bool is_complete =
      std::ranges::all_of(granted, [&](const PolicyRule& rule) { return missing.add(rule); });
  return missing.text() + (is_complete ? "" : "\n(the role is too large to list them all)");
}

std::string quoted_list(std::span<const std::string> words) {
  std::vector<std::string> quoted;
  quoted.reserve(words.size());
  for (const std::string& word : words) quoted.push_back(api::to_json(api::Value(word)));
  return "[" + join(quoted, " ") + "]";
}

}  // namespace skiff::apiserver
