// kubectl label, annotate, taint, cordon and uncordon.
#include <cstdio>

#include "skiff/api/editors/core.hpp"
#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

using api::Value;

// Splits "pod web app=x tier-" into the target and the KEY=VALUE and KEY- changes.
struct Changes {
  std::vector<std::string> words;
  std::vector<std::pair<std::string, std::string>> set;
  std::vector<std::string> removed;
};

Result<Changes> parse_changes(const std::vector<std::string>& words, const char* what) {
  Changes out;
  for (const std::string& word : words) {
    const std::size_t equals = word.find('=');
    if (equals != std::string::npos && equals > 0) {
      out.set.emplace_back(word.substr(0, equals), word.substr(equals + 1));
    } else if (word.size() > 1 && word.ends_with('-')) {
      out.removed.push_back(word.substr(0, word.size() - 1));
    } else if (!out.set.empty() || !out.removed.empty()) {
      return bad_request("unexpected argument \"" + word +
                         "\": all resources must be specified before " + what +
                         " changes: " + word);
    } else {
      out.words.push_back(word);
    }
  }
  return out;
}

Task<Result<int>> change_metadata(Session* s, std::string field, std::string what,
                                  std::string done) {
  SKIFF_CO_TRY(const Changes changes, parse_changes(s->request.words, what.c_str()));
  const bool list = s->request.options.on("list");
  if (changes.set.empty() && changes.removed.empty() && !list) {
    co_return bad_request("at least one " + what + " update is required");
  }
  SKIFF_CO_TRY(const auto targets, co_await find_targets(s, changes.words));
  for (const Target& t : targets) {
    const Value& now = t.object->metadata()[field];
    if (list) {
      for (const auto& [key, value] : now.members()) {
        std::printf("%s=%s\n", std::string(key).c_str(), value.as_string().c_str());
      }
      continue;
    }
    Value patch = Value::object();
    Value& map = patch.member("metadata").member(field);
    bool adds = false;
    for (const auto& [key, value] : changes.set) {
      const Value* old = now.find(key);
      if (old != nullptr && old->as_string() != value && !s->request.options.on("overwrite")) {
        const std::string there = "'" + key + "' already has a value (" + old->as_string() + ")";
        co_return bad_request(field == "labels"
                                  ? there + ", and --overwrite is false"
                                  : "--overwrite is false but found the following declared "
                                    "annotation(s): " +
                                        there);
      }
      adds |= old == nullptr || old->as_string() != value;
      map.set(key, value);
    }
    bool removes = false;
    for (const std::string& key : changes.removed) {
      if (!now.has(key) && field == "labels") std::printf("label \"%s\" not found.\n", key.c_str());
      removes |= now.has(key);
      map.set(key, Value());
    }
    std::string reported = done;
    if (field == "labels") reported = adds ? "labeled" : removes ? "unlabeled" : "not labeled";
    SKIFF_CO_CHECK(
        co_await patch_and_print(s, t, api::PatchType::merge, std::move(patch), reported));
  }
  co_return 0;
}

// KEY=VALUE:EFFECT, KEY:EFFECT.
Result<Value> parse_taint(const std::string& key, const std::string& rest) {
  const std::size_t colon = rest.find(':');
  if (colon == std::string::npos) return bad_request("invalid taint spec: " + key + "=" + rest);
  const std::string effect = rest.substr(colon + 1);
  if (effect != "NoSchedule" && effect != "PreferNoSchedule" && effect != "NoExecute") {
    return bad_request("invalid taint effect: " + effect + ", unsupported taint effect");
  }
  Value taint;
  api::edit<api::corev1::Taint>(taint)
      .set_effect(api::corev1::TaintEffect::Constant{effect})
      .set_key(key)
      .set_value(api::omit_empty(rest.substr(0, colon)));
  return taint;
}

struct TaintChange {
  std::string key;
  std::string effect;  // "": any
  Value taint;         // null: removed
};

Result<std::vector<TaintChange>> parse_taints(std::vector<std::string>& words) {
  std::vector<TaintChange> out;
  std::vector<std::string> names;
  for (const std::string& word : words) {
    const std::size_t equals = word.find('=');
    const std::size_t colon = word.find(':');
    if (word.ends_with('-') && word.size() > 1) {
      const std::string what = word.substr(0, word.size() - 1);
      const std::string key = what.substr(0, std::min(what.find('='), what.find(':')));
      out.push_back({key, colon == std::string::npos ? "" : what.substr(colon + 1), Value()});
    } else if (colon != std::string::npos) {
      const std::size_t end = std::min(equals, colon);
      const std::string rest = word.substr(equals == std::string::npos ? colon : equals + 1);
      SKIFF_TRY(Value taint, parse_taint(word.substr(0, end), rest));
      std::string effect = api::corev1::Taint(taint).effect().str();
      out.push_back({word.substr(0, end), std::move(effect), std::move(taint)});
    } else {
      names.push_back(word);
    }
  }
  words = std::move(names);
  return out;
}

Task<Result<int>> set_schedulable(Session* s, bool wanted) {
  std::vector<std::string> words = {"nodes"};
  const auto& given = s->request.words;
  words.insert(words.end(), given.begin(), given.end());
  if (given.empty() && s->request.selector.empty()) {
    co_return bad_request("USAGE: " + s->request.verb + " NODE [flags]");
  }
  SKIFF_CO_TRY(const auto nodes, co_await find_targets(s, words));
  const std::string word = wanted ? "uncordoned" : "cordoned";
  for (const Target& node : nodes) {
    if (api::corev1::Node(node.object->root()).spec().unschedulable() != wanted) {
      std::printf("node/%s already %s\n", node.ref.name.c_str(), word.c_str());
      continue;
    }
    Value patch = Value::object();
    patch.member("spec").set("unschedulable", wanted ? Value() : Value(true));
    SKIFF_CO_CHECK(
        co_await patch_and_print(s, node, api::PatchType::merge, std::move(patch), word));
  }
  co_return 0;
}

}  // namespace

Task<Result<int>> run_label(Session* s) {
  co_return co_await change_metadata(s, "labels", "label", "labeled");
}

Task<Result<int>> run_annotate(Session* s) {
  co_return co_await change_metadata(s, "annotations", "annotation", "annotated");
}

Task<Result<int>> run_taint(Session* s) {
  std::vector<std::string> words = s->request.words;
  SKIFF_CO_TRY(const auto changes, parse_taints(words));
  if (changes.empty()) co_return bad_request("at least one taint update is required");
  SKIFF_CO_TRY(const auto nodes, co_await find_targets(s, words));
  for (const Target& node : nodes) {
    std::vector<Value> taints;
    for (const auto taint : api::corev1::Node(node.object->root()).spec().taints()) {
      taints.push_back(taint.json());
    }
    bool added = false;
    bool modified = false;
    for (const TaintChange& change : changes) {
      const auto same = [&](const Value& value) {
        const api::corev1::Taint taint(value);
        return taint.key() == change.key &&
               (change.effect.empty() || taint.effect().str() == change.effect);
      };
      const bool there = std::any_of(taints.begin(), taints.end(), same);
      if (!there && change.taint.is_null()) {
        co_return bad_request("taint \"" + change.key +
                              (change.effect.empty() ? "" : ":" + change.effect) + "\" not found");
      }
      if (there && !change.taint.is_null() && !s->request.options.on("overwrite")) {
        co_return bad_request("node " + node.ref.name + " already has " + change.key +
                              " taint(s) with same effect(s) and --overwrite is false");
      }
      std::erase_if(taints, same);
      if (change.taint.is_null()) continue;
      taints.push_back(change.taint);
      added |= !there;
      modified |= there;
    }
    Value patch = Value::object();
    patch.member("spec").set("taints", taints.empty() ? Value() : Value::array(std::move(taints)));
    const std::string done = added ? "tainted" : modified ? "modified" : "untainted";
    SKIFF_CO_CHECK(
        co_await patch_and_print(s, node, api::PatchType::merge, std::move(patch), done));
  }
  co_return 0;
}

Task<Result<int>> run_cordon(Session* s) { co_return co_await set_schedulable(s, false); }
Task<Result<int>> run_uncordon(Session* s) { co_return co_await set_schedulable(s, true); }

}  // namespace skiff::kubectl
