// kubectl label, annotate, taint, cordon and uncordon.

#include "skiff/api/editors/core.hpp"
#include "skiff/lib/base/print.hpp"
#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

using api::Value;

// Splits "pod web app=x tier-" into the target and the KEY=VALUE and KEY- changes.
struct MetadataChanges {
  std::vector<std::string> arguments;
  std::vector<std::pair<std::string, std::string>> set;
  std::vector<std::string> removed;
};

Result<MetadataChanges> parse_changes(const std::vector<std::string>& arguments, const char* noun) {
  MetadataChanges out;
  for (const std::string& argument : arguments) {
    const std::size_t equals = argument.find('=');
    if (equals != std::string::npos && equals > 0) {
      out.set.emplace_back(argument.substr(0, equals), argument.substr(equals + 1));
    } else if (argument.size() > 1 && argument.ends_with('-')) {
      out.removed.push_back(argument.substr(0, argument.size() - 1));
    } else if (!out.set.empty() || !out.removed.empty()) {
      return bad_request("unexpected argument \"" + argument +
                         "\": all resources must be specified before " + noun +
                         " changes: " + argument);
    } else {
      out.arguments.push_back(argument);
    }
  }
  return out;
}

Task<Result<int>> change_metadata(Session* s, std::string field, std::string noun,
                                  std::string operation) {
  SKIFF_CO_TRY(const MetadataChanges changes, parse_changes(s->request.arguments, noun.c_str()));
  const bool list = s->request.options.list;
  if (changes.set.empty() && changes.removed.empty() && !list) {
    co_return bad_request("at least one " + noun + " update is required");
  }
  SKIFF_CO_TRY(const auto targets, co_await find_targets(s, changes.arguments));
  for (const Target& t : targets) {
    const Value& current = t.object->metadata()[field];
    if (list) {
      for (const auto& [key, value] : current.members()) {
        print_out("{}={}\n", key, value.as_string());
      }
      continue;
    }
    Value patch = Value::object();
    Value& map = patch.member("metadata").member(field);
    bool adds = false;
    for (const auto& [key, value] : changes.set) {
      const Value* old = current.find(key);
      if (old != nullptr && old->as_string() != value && !s->request.options.overwrite) {
        const std::string conflict = "'" + key + "' already has a value (" + old->as_string() + ")";
        co_return bad_request(field == "labels"
                                  ? conflict + ", and --overwrite is false"
                                  : "--overwrite is false but found the following declared "
                                    "annotation(s): " +
                                        conflict);
      }
      adds |= old == nullptr || old->as_string() != value;
      map.set(key, value);
    }
    bool removes = false;
    for (const std::string& key : changes.removed) {
      if (!current.has(key) && field == "labels") print_out("label \"{}\" not found.\n", key);
      removes |= current.has(key);
      map.set(key, Value());
    }
    std::string reported = operation;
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

Result<std::vector<TaintChange>> parse_taints(std::vector<std::string>& arguments) {
  std::vector<TaintChange> out;
  std::vector<std::string> names;
  for (const std::string& argument : arguments) {
    const std::size_t equals = argument.find('=');
    const std::size_t colon = argument.find(':');
    if (argument.ends_with('-') && argument.size() > 1) {
      const std::string spec = argument.substr(0, argument.size() - 1);
      const std::string key = spec.substr(0, std::min(spec.find('='), spec.find(':')));
      out.push_back({key, colon == std::string::npos ? "" : spec.substr(colon + 1), Value()});
    } else if (colon != std::string::npos) {
      const std::size_t end = std::min(equals, colon);
      const std::string rest = argument.substr(equals == std::string::npos ? colon : equals + 1);
      SKIFF_TRY(Value taint, parse_taint(argument.substr(0, end), rest));
      std::string effect = api::corev1::Taint(taint).effect().str();
      out.push_back({argument.substr(0, end), std::move(effect), std::move(taint)});
    } else {
      names.push_back(argument);
    }
  }
  arguments = std::move(names);
  return out;
}

Task<Result<int>> set_schedulable(Session* s, bool schedulable) {
  if (s->request.arguments.empty() && s->request.selector.empty()) {
    co_return bad_request("USAGE: " + s->request.verb + " NODE [flags]");
  }
  SKIFF_CO_TRY(const auto nodes, co_await find_nodes(s));
  const std::string operation = schedulable ? "uncordoned" : "cordoned";
  for (const Target& node : nodes) {
    if (api::corev1::Node(node.object->root()).spec().unschedulable() != schedulable) {
      print_out("node/{} already {}\n", node.ref.name, operation);
      continue;
    }
    Value next = node.object->root();
    api::edit<api::corev1::Node>(next).spec().set_unschedulable(api::omit_empty(!schedulable));
    Value patch = api::create_merge_patch(node.object->root(), next);
    SKIFF_CO_CHECK(
        co_await patch_and_print(s, node, api::PatchType::merge, std::move(patch), operation));
  }
  co_return 0;
}

}  // namespace

Task<Result<std::vector<Target>>> find_nodes(Session* s) {
  std::vector<std::string> arguments = s->request.arguments;
  arguments.insert(arguments.begin(), "nodes");
  return find_targets(s, std::move(arguments));
}

Task<Result<int>> run_label(Session* s) { return change_metadata(s, "labels", "label", "labeled"); }

Task<Result<int>> run_annotate(Session* s) {
  return change_metadata(s, "annotations", "annotation", "annotated");
}

Task<Result<int>> run_taint(Session* s) {
  std::vector<std::string> arguments = s->request.arguments;
  SKIFF_CO_TRY(const auto changes, parse_taints(arguments));
  if (changes.empty()) co_return bad_request("at least one taint update is required");
  SKIFF_CO_TRY(const auto nodes, co_await find_targets(s, arguments));
  for (const Target& node : nodes) {
    Value next = node.object->root();
    const auto taints = api::edit<api::corev1::Node>(next).spec().taints();
    bool added = false;
    bool modified = false;
    for (const TaintChange& change : changes) {
      const auto same = [&](api::corev1::Taint taint) {
        return taint.key() == change.key &&
               (change.effect.empty() || taint.effect().str() == change.effect);
      };
      const bool exists = taints.erase_if(same);
      if (!exists && change.taint.is_null()) {
        co_return bad_request("taint \"" + change.key +
                              (change.effect.empty() ? "" : ":" + change.effect) + "\" not found");
      }
      if (exists && !change.taint.is_null() && !s->request.options.overwrite) {
        co_return bad_request("node " + node.ref.name + " already has " + change.key +
                              " taint(s) with same effect(s) and --overwrite is false");
      }
      if (change.taint.is_null()) continue;
      taints.add(api::corev1::Taint(change.taint));
      added |= !exists;
      modified |= exists;
    }
    Value patch = api::create_merge_patch(node.object->root(), next);
    const std::string operation = added ? "tainted" : modified ? "modified" : "untainted";
    SKIFF_CO_CHECK(
        co_await patch_and_print(s, node, api::PatchType::merge, std::move(patch), operation));
  }
  co_return 0;
}

Task<Result<int>> run_cordon(Session* s) { return set_schedulable(s, false); }
Task<Result<int>> run_uncordon(Session* s) { return set_schedulable(s, true); }

}  // namespace skiff::kubectl
