#include "targets.hpp"

#include "manifests.hpp"

namespace skiff::kubectl {
namespace {

bool has_selector(const Request& r) { return !r.selector.empty() || !r.field_selector.empty(); }

Result<void> check_selection(const Request& r, const NamedResource& named) {
  if (!named.name) {
    if (!r.options.subresource.empty()) return bad_request("--subresource needs an object's name");
    return {};
  }
  // The other verbs take --all only as the permission to omit the name.
  if (has_selector(r) || (r.all && lists_verb("delete taint", r.verb))) {
    return bad_request("a name cannot be combined with a selector or --all");
  }
  if (r.all_namespaces && named.resource->namespaced) {
    return bad_request("a name cannot be combined with --all-namespaces");
  }
  return {};
}

}  // namespace

Target target_of(const Session& s, const api::Value& document) {
  const api::Resource* r = resource_of(s, document);
  const api::ObjectView view(document);
  Target out{r, s.ref_of(*r, view.name())};
  if (r->namespaced) out.ref.ns = view.ns().empty() ? s.ns : view.ns();
  return out;
}

Task<Result<std::vector<NamedResource>>> find_requested(Session* s,
                                                        std::vector<std::string> arguments) {
  const Request& r = s->request;
  if (r.all && has_selector(r) && lists_verb("annotate delete label set taint", r.verb)) {
    co_return bad_request("--all cannot be combined with a selector");
  }
  if (r.files.empty()) {
    SKIFF_CO_TRY(auto names, co_await find_names(s, std::move(arguments)));
    for (const NamedResource& named : names) SKIFF_CO_CHECK(check_selection(r, named));
    co_return names;
  }
  if (!arguments.empty() || !r.field_selector.empty()) {
    co_return bad_request("types, names and --field-selector cannot be combined with -f");
  }
  SKIFF_CO_TRY(const auto documents, co_await find_manifests(s));
  std::vector<NamedResource> out;
  for (const api::Value& document : documents) {
    const Target target = target_of(*s, document);
    out.push_back({target.resource, target.ref.name, target.ref.ns});
  }
  co_return out;
}

Task<Result<std::vector<NamedResource>>> find_requested(Session* s) {
  return find_requested(s, s->request.arguments);
}

Task<Result<std::vector<Target>>> name_targets(Session* s, std::vector<std::string> arguments) {
  const Request& r = s->request;
  if (arguments.empty() && r.files.empty()) {
    co_return bad_request("You must provide one or more resources by argument or filename.");
  }
  SKIFF_CO_TRY(const auto names, co_await find_requested(s, std::move(arguments)));
  std::vector<Target> out;
  for (const NamedResource& named : names) {
    const client::Ref ref = s->ref_of(named).sub(r.options.subresource);
    if (named.name) {
      out.push_back({named.resource, ref});
      continue;
    }
    if (!r.all && !has_selector(r)) {
      co_return bad_request("resource(s) were provided, but no name was specified");
    }
    client::ListOptions options{
        .label_selector = r.selector, .field_selector = r.field_selector, .limit = 500};
    do {
      const Result<client::List> page = co_await s->client.list(ref, options);
      if (!s->check(page)) break;
      for (const auto& object : page->items) {
        out.push_back({named.resource, ref.at(object->key()), object});
      }
      options.continue_token = page->continue_token;
    } while (!options.continue_token.empty());
  }
  co_return out;
}

Task<Result<std::vector<Target>>> find_targets(Session* s, std::vector<std::string> arguments) {
  SKIFF_CO_TRY(auto targets, co_await name_targets(s, std::move(arguments)));
  for (Target& target : targets) {
    if (target.object) continue;
    const auto object = co_await s->client.get(target.ref);
    if (s->check(object)) target.object = *object;
  }
  std::erase_if(targets, [](const Target& target) { return !target.object; });
  co_return targets;
}

Task<Result<std::vector<Target>>> find_targets_of(Session* s, std::string type,
                                                  std::vector<std::string> arguments) {
  SKIFF_CO_TRY(const auto expected, co_await find_name(s, type));
  for (std::string& argument : arguments) {
    if (argument.find('/') == std::string::npos) argument.insert(0, type + "/");
  }
  if (arguments.empty() && s->request.files.empty()) arguments.push_back(type);
  SKIFF_CO_TRY(auto targets, co_await find_targets(s, std::move(arguments)));
  for (const Target& target : targets) {
    if (target.resource == expected[0].resource) continue;
    co_return bad_request(fmt::format("expected {}, not {}", type, target.ref.resource));
  }
  co_return targets;
}

Result<TargetsAndChanges> split_changes(std::span<const std::string> arguments,
                                        std::string_view noun) {
  TargetsAndChanges out;
  for (const std::string& argument : arguments) {
    if (const Result<KeyValue> pair = KeyValue::parse(argument)) {
      out.set.push_back(*pair);
    } else if (argument.size() > 1 && argument.ends_with('-')) {
      out.removed.push_back(argument.substr(0, argument.size() - 1));
    } else if (out.has_changes()) {
      return bad_request(
          fmt::format("unexpected argument \"{}\" after the {} changes", argument, noun));
    } else {
      out.targets.push_back(argument);
    }
  }
  for (const auto& [key, value] : out.set) {
    if (!contains(out.removed, key)) continue;
    return bad_request(fmt::format("the {} \"{}\" is both set and removed", noun, key));
  }
  return out;
}

}  // namespace skiff::kubectl
