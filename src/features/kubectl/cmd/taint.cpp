// kubectl taint.

#include "skiff/api/editors/core.hpp"
#include "verbs.hpp"
#include "write.hpp"

namespace skiff::kubectl {
namespace {

// KEY[=VALUE]:EFFECT, KEY[=VALUE]:EFFECT- or KEY-
struct TaintChange {
  std::string key, value;
  std::optional<std::string> effect;  // absent: any
  bool removes = false;

  bool covers(std::string_view other_key, std::string_view other_effect) const {
    return key == other_key && (!effect || *effect == other_effect);
  }
};

Result<TaintChange> parse_taint(std::string_view text) {
  const Error malformed = bad_request(fmt::format("invalid taint spec: {}", text));
  TaintChange out{.removes = text.ends_with('-')};
  if (out.removes) text.remove_suffix(1);
  const auto parts = split(text, ':');
  if (text.empty() || parts.size() > 2 || parts[0].empty()) return malformed;
  if (parts.size() == 2) out.effect = parts[1];
  const auto pair = split(parts[0], '=');
  if (pair[0].empty() || pair.size() > parts.size() || (!out.effect && !out.removes))
    return malformed;
  if (out.effect && !lists_verb("NoSchedule PreferNoSchedule NoExecute", *out.effect)) {
    return bad_request("invalid taint effect: " + *out.effect + ", unsupported taint effect");
  }
  out.key = pair[0];
  if (pair.size() == 2) out.value = pair[1];
  return out;
}

Result<std::vector<TaintChange>> parse_taints(std::span<const std::string> arguments) {
  if (arguments.empty()) return bad_request("at least one taint update is required");
  std::vector<TaintChange> out;
  for (const std::string& argument : arguments) {
    SKIFF_TRY(out.emplace_back(), parse_taint(argument));
  }
  for (const TaintChange& added : out) {
    const auto overlaps = [&](const TaintChange& c) { return c.covers(added.key, *added.effect); };
    if (added.removes || std::ranges::count_if(out, overlaps) == 1) continue;
    return bad_request("the taint \"" + added.key + "\" is changed more than once");
  }
  return out;
}

Task<Result<void>> taint_node(Session* s, Target node, std::vector<TaintChange> changes) {
  namespace corev1 = api::corev1;
  const bool overwrites = s->request.options.overwrite;
  api::Value remaining = node.object->root();
  const auto kept = api::edit<corev1::Node>(remaining).spec().taints();
  api::Value patch;
  const auto taints = api::edit<corev1::Node>(patch).spec().taints();
  taints.reset();
  for (const TaintChange& c : changes) {
    const bool exists =
        kept.erase_if([&](corev1::Taint t) { return c.covers(t.key(), t.effect().str()); });
    if (c.removes && !exists) {
      co_return bad_request("taint \"" + c.key + (c.effect ? ":" + *c.effect : "") +
                            "\" not found");
    }
    if (c.removes) continue;
    if (exists && !overwrites) {
      co_return bad_request("node " + node.ref.name + " already has " + c.key +
                            " taint(s) with same effect(s) and --overwrite is false");
    }
    const auto taint = taints.add().set_key(c.key).set_value(api::omit_empty(c.value));
    taint.set_effect(corev1::TaintEffect::Constant{*c.effect});
  }
  const std::size_t added = taints.view().size();
  std::string operation = added == 0 ? "untainted" : "tainted";
  if (overwrites || (added != 0 && added != changes.size())) operation = "modified";
  for (const auto taint : kept.view()) taints.add(taint);
  co_return co_await write_and_print(s, node, patch_with(api::PatchType::merge, patch), operation);
}

}  // namespace

Task<Result<int>> run_taint(Session* s) {
  const std::vector<std::string>& arguments = s->request.arguments;
  const auto first_change = std::ranges::find_if(arguments, [](const std::string& argument) {
    return argument.find_first_of("=:") != std::string::npos || argument.ends_with('-');
  });
  SKIFF_CO_TRY(const auto changes, parse_taints({first_change, arguments.end()}));
  const std::vector<std::string> names(arguments.begin(), first_change);
  SKIFF_CO_TRY(const auto types, co_await find_names(s, names));
  for (const NamedResource& named : types) {
    if (!named.resource->is("", "nodes")) co_return bad_request("only nodes have taints");
  }
  SKIFF_CO_TRY(const auto nodes, co_await find_targets(s, names));
  for (const Target& node : nodes) s->check(co_await taint_node(s, node, changes));
  co_return 0;
}

}  // namespace skiff::kubectl
