// kubectl set image, env, resources and serviceaccount: fields of a pod template.

#include "generate.hpp"
#include "skiff/api/editors/apps.hpp"
#include "skiff/api/editors/batch.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/lib/base/print.hpp"

namespace skiff::kubectl {
namespace {

namespace corev1 = api::corev1;
using api::Value;
using PodSpecPatch = api::Document<corev1::PodSpec>;

// Other workloads than CronJobs have their pod template where a Deployment has it.
corev1::PodSpec pod_spec_of(const api::Object& object) {
  const Value& root = object.root();
  if (object.kind() == "Pod") return corev1::Pod(root).spec();
  if (object.kind() != "CronJob") return api::appsv1::Deployment(root).spec().template_().spec();
  return api::batchv1::CronJob(root).spec().job_template().spec().template_().spec();
}

// The patch for `object` that applies `spec` to its pod spec.
Value patch_of(const api::Object& object, const PodSpecPatch& spec) {
  Value patch;
  if (object.kind() == "Pod") {
    api::edit<corev1::Pod>(patch).set_spec(*spec);
  } else if (object.kind() == "CronJob") {
    api::edit<api::batchv1::CronJob>(patch).spec().job_template().spec().template_().set_spec(
        *spec);
  } else {
    api::edit<api::appsv1::Deployment>(patch).spec().template_().set_spec(*spec);
  }
  return patch;
}

// The arguments that name resources, and the NAME=VALUE (or NAME-) arguments that follow.
struct SetArguments {
  std::vector<std::string> names;
  std::vector<std::string> changes;
};

SetArguments parse_arguments(const std::vector<std::string>& arguments) {
  SetArguments out;
  for (const std::string& argument : arguments) {
    const bool change = argument.find('=') != std::string::npos || argument.ends_with('-');
    (change ? out.changes : out.names).push_back(argument);
  }
  return out;
}

// A strategic merge patch; empty if nothing would change.
Result<PodSpecPatch> change_images(corev1::PodSpec pod, const std::vector<std::string>& changes) {
  PodSpecPatch patch;
  for (const std::string& change : changes) {
    const std::size_t equals = change.find('=');
    const std::string name = change.substr(0, equals);
    const std::string image = change.substr(equals + 1);
    bool found = false;
    for (const auto& [containers, patches] :
         {std::pair(pod.init_containers(), patch.edit().init_containers()),
          std::pair(pod.containers(), patch.edit().containers())}) {
      for (const auto container : containers) {
        if (name != "*" && container.name() != name) continue;
        found = true;
        if (container.image() != image) patches.add().set_name(container.name()).set_image(image);
      }
    }
    if (!found) return bad_request("unable to find container named \"" + name + "\"");
  }
  return patch;
}

bool is_selected(corev1::Container container, const Request& r) {
  return r.container.empty() || r.container == "*" || container.name() == r.container;
}

PodSpecPatch change_environment(corev1::PodSpec pod, const std::vector<std::string>& changes,
                                const Request& r) {
  PodSpecPatch patch;
  for (const auto container : pod.containers()) {
    if (!is_selected(container, r)) continue;
    const auto env = patch.edit().containers().add().set_name(container.name()).env();
    for (const std::string& change : changes) {
      const std::size_t equals = change.find('=');
      const auto variable = env.add();
      if (equals == std::string::npos) {
        variable.json().set("$patch", "delete");
        variable.set_name(change.substr(0, change.size() - 1));
      } else {
        variable.set_name(change.substr(0, equals)).set_value(change.substr(equals + 1));
      }
    }
  }
  return patch;
}

Result<PodSpecPatch> change_resources(corev1::PodSpec pod, const Request& r) {
  api::Document<corev1::ResourceRequirements> resources;
  if (const Value& limits = r.options.limits; !limits.empty()) {
    resources.edit().set_limits(api::MapView<Value>(limits));
  }
  if (const Value& requests = r.options.requests; !requests.empty()) {
    resources.edit().set_requests(api::MapView<Value>(requests));
  }
  if (resources.json().empty())
    return bad_request(
        "you must specify an update to requests or limits (in the form of --requests/--limits)");
  PodSpecPatch patch;
  for (const auto container : pod.containers()) {
    if (!is_selected(container, r)) continue;
    patch.edit().containers().add().set_name(container.name()).set_resources(*resources);
  }
  return patch;
}

void list_environment(const Target& t) {
  for (const auto container : pod_spec_of(*t.object).containers()) {
    print_out("# {} {}, container {}\n", t.resource->kind, t.ref.name, container.name());
    for (const auto variable : container.env()) {
      print_out("{}={}\n", variable.name(), variable.value());
    }
  }
}

}  // namespace

Task<Result<int>> run_set(Session* s) {
  std::vector<std::string> arguments = s->request.arguments;
  if (arguments.empty()) co_return bad_request("expected set image|env|resources|serviceaccount");
  const std::string subcommand = arguments.front();
  arguments.erase(arguments.begin());
  std::string account;
  if (subcommand == "serviceaccount" || subcommand == "sa") {
    if (arguments.size() < 2) co_return bad_request("resource and serviceaccount are required");
    account = arguments.back();
    arguments.pop_back();
  } else if (subcommand != "image" && subcommand != "env" && subcommand != "resources") {
    co_return bad_request("unknown command \"" + subcommand +
                          "\": expected image, env, resources or serviceaccount");
  }
  const SetArguments parsed = parse_arguments(arguments);
  if (subcommand == "image" && parsed.changes.empty()) {
    co_return bad_request("at least one image update is required");
  }
  SKIFF_CO_TRY(const auto targets, co_await find_targets(s, parsed.names));
  for (const Target& t : targets) {
    const corev1::PodSpec current = pod_spec_of(*t.object);
    if (subcommand == "env" && (s->request.options.list || parsed.changes.empty())) {
      list_environment(t);
      continue;
    }
    Result<PodSpecPatch> pod = PodSpecPatch();
    pod->edit().set_service_account_name(account);
    if (subcommand == "image") pod = change_images(current, parsed.changes);
    if (subcommand == "env") pod = change_environment(current, parsed.changes, s->request);
    if (subcommand == "resources") pod = change_resources(current, s->request);
    if (!pod) co_return pod.error();
    if (pod->json().empty()) continue;
    const std::string operation = subcommand == "resources" ? "resource requirements updated"
                                  : account.empty()         ? subcommand + " updated"
                                                            : "serviceaccount updated";
    Value patch = patch_of(*t.object, *pod);
    SKIFF_CO_CHECK(
        co_await patch_and_print(s, t, api::PatchType::strategic, std::move(patch), operation));
  }
  co_return 0;
}

}  // namespace skiff::kubectl
