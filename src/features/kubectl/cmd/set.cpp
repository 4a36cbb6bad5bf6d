// kubectl set image, env, resources and serviceaccount: fields of a pod template.

#include <fnmatch.h>

#include "skiff/api/editors/apps.hpp"
#include "skiff/api/editors/batch.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/lib/base/print.hpp"
#include "verbs.hpp"
#include "write.hpp"

namespace skiff::kubectl {
namespace {

namespace corev1 = api::corev1;
using api::Value;
using PodSpecEditor = api::Editor<corev1::PodSpec>;

Result<PodSpecEditor> edit_pod_spec(const Target& t, Value& object) {
  if (t.resource->is("", "pods")) return api::edit<corev1::Pod>(object).spec();
  if (t.resource->is("batch", "cronjobs")) {
    return api::edit<api::batchv1::CronJob>(object).spec().job_template().spec().template_().spec();
  }
  // The other workloads have their pod template where a Deployment has it.
  if (t.resource->type == nullptr || !api::appsv1::Deployment(object).spec().template_().is_set()) {
    return bad_request(display_name(*t.resource, t.ref.name) + " has no pod template");
  }
  return api::edit<api::appsv1::Deployment>(object).spec().template_().spec();
}

std::vector<api::Editor<corev1::Container>> matching_containers(PodSpecEditor pod,
                                                                const std::string& pattern) {
  auto out = pod.containers().items();
  std::ranges::copy(pod.init_containers().items(), std::back_inserter(out));
  std::erase_if(out, [&](auto container) {
    return ::fnmatch(pattern.c_str(), std::string(container.view().name()).c_str(), 0) != 0;
  });
  return out;
}

Error no_such_container(const std::string& name) {
  return bad_request("unable to find container named \"" + name + "\"");
}

void set_images(Session& s, PodSpecEditor pod, const std::vector<KeyValue>& images) {
  for (const auto& [name, image] : images) {
    auto containers = matching_containers(pod, "*");
    if (name != "*") std::erase_if(containers, [&](auto c) { return c.view().name() != name; });
    if (containers.empty()) s.report_error(no_such_container(name));
    for (const auto container : containers) container.set_image(image);
  }
}

void list_environment(const Target& t, corev1::Container container) {
  print_out("# {} {}, container {}\n", t.resource->kind, t.ref.name, container.name());
  for (const auto variable : container.env()) {
    if (variable.has_value_from()) {
      print_out("# {} from {}\n", variable.name(), api::to_json(variable.value_from().json()));
    } else {
      print_out("{}={}\n", variable.name(), variable.value());
    }
  }
}

void set_environment(Session& s, const Target& t, PodSpecEditor pod,
                     const TargetsAndChanges& changes) {
  const Options& o = s.request.options;
  const auto containers = matching_containers(pod, o.container_pattern);
  if (containers.empty()) {
    s.warn(fmt::format("no container of {} matches \"{}\"", t.ref.name, o.container_pattern));
  }
  for (const auto container : containers) {
    const auto env = container.env();
    for (const KeyValue& change : changes.set) {
      auto variable = env.find_if([&](auto other) { return other.name() == change.key; });
      if (!variable) variable = env.add().set_name(change.key);
      variable->set_value(api::omit_empty(change.value)).clear_value_from();
    }
    env.erase_if([&](auto variable) { return contains(changes.removed, variable.name()); });
    if (o.list) list_environment(t, container.view());
  }
}

void set_resources(Session& s, PodSpecEditor pod) {
  const Options& o = s.request.options;
  const auto containers = matching_containers(pod, o.container_pattern);
  if (containers.empty()) s.report_error(no_such_container(o.container_pattern));
  for (const auto container : containers) {
    const auto resources = container.resources();
    for (const auto& [name, amount] : o.limits.members()) resources.limits().set(name, amount);
    for (const auto& [name, amount] : o.requests.members()) resources.requests().set(name, amount);
  }
}

Result<TargetsAndChanges> parse_set_arguments(const Request& r) {
  const std::string& subcommand = r.arguments[0];
  std::vector<std::string> rest(r.arguments.begin() + 1, r.arguments.end());
  if (subcommand == "env") return split_changes(rest, "variable");
  if (subcommand == "image") {
    SKIFF_TRY(auto out, split_changes(rest, "image"));
    if (!out.has_changes()) return bad_request("at least one image update is required");
    if (!out.removed.empty() || std::ranges::count(out.set, "", &KeyValue::value) != 0) {
      return bad_request("expected CONTAINER=IMAGE");
    }
    if (out.set.size() > 1 && std::ranges::count(out.set, "*", &KeyValue::key) != 0) {
      return bad_request("*=IMAGE cannot be combined with other images");
    }
    return out;
  }
  if (subcommand != "resources") {
    if (rest.empty() || rest.back().empty()) return bad_request("serviceaccount is required");
    rest.pop_back();
  } else if (r.options.limits.empty() && r.options.requests.empty()) {
    return bad_request(
        "you must specify an update to requests or limits (in the form of --requests/--limits)");
  }
  return TargetsAndChanges{rest};
}

Task<Result<void>> set_in_template(Session* s, Target target, TargetsAndChanges changes) {
  std::string subject = s->request.arguments[0];
  Value next = target.object->root();
  SKIFF_CO_TRY(const PodSpecEditor pod, edit_pod_spec(target, next));
  if (subject == "image") {
    set_images(*s, pod, changes.set);
  } else if (subject == "env") {
    set_environment(*s, target, pod, changes);
  } else if (subject == "resources") {
    set_resources(*s, pod);
    subject = "resource requirements";
  } else {
    pod.set_service_account_name(s->request.arguments.back());
    subject = "serviceaccount";
  }
  const bool is_silent = next == target.object->root() && subject != "serviceaccount";
  if (is_silent || s->request.options.list) co_return Result<void>();
  SKIFF_CO_TRY(const auto patch, patch_between(*target.resource, target.object->root(), next));
  co_return co_await write_and_print(s, target, patch, subject + " updated");
}

}  // namespace

Task<Result<int>> run_set(Session* s) {
  const std::vector<std::string>& arguments = s->request.arguments;
  if (arguments.empty() || !lists_verb("env image resources sa serviceaccount", arguments[0])) {
    co_return bad_request("expected set image|env|resources|serviceaccount");
  }
  SKIFF_CO_TRY(const auto changes, parse_set_arguments(s->request));
  SKIFF_CO_TRY(const auto targets, co_await find_targets(s, changes.targets));
  if (s->failed) co_return 1;
  for (const Target& target : targets) s->check(co_await set_in_template(s, target, changes));
  co_return 0;
}

}  // namespace skiff::kubectl
