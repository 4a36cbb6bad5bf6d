#include "pods.hpp"

#include <algorithm>
#include <tuple>

#include "generate.hpp"
#include "skiff/api/helpers/conditions.hpp"
#include "skiff/api/helpers/pod.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/api/views/apps.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kubectl {
namespace {

using api::ObjectPtr;

Result<api::LabelSelector> selector_of_pods(const api::Value& owner) {
  const auto selector = api::appsv1::Deployment(owner).spec().selector();
  if (!selector.match_expressions().empty()) return api::LabelSelector::from(selector.json());
  return api::LabelSelector::from_map(selector_labels(owner).json());
}

// The pod that is most likely to have logs and to accept connections. `pods` is not empty.
ObjectPtr most_active_pod(const std::vector<ObjectPtr>& pods) {
  return *std::ranges::max_element(pods, {}, [](const ObjectPtr& object) {
    const api::corev1::Pod pod(object->root());
    return std::make_tuple(!pod.spec().node_name().empty(), pod.status().phase() == "Running",
                           api::is_ready(object->root()), !pod.deleting());
  });
}

std::string container_choices(api::corev1::Pod pod) {
  std::vector<std::string> names;
  for (const auto c : pod.spec().containers()) names.push_back(c.name());
  for (const auto c : pod.spec().ephemeral_containers()) names.push_back(c.name() + " (ephem)");
  for (const auto c : pod.spec().init_containers()) names.push_back(c.name() + " (init)");
  return join(names, ", ");
}

}  // namespace

Task<Result<FoundPod>> find_pod(Session* s, std::string argument) {
  if (argument.empty()) co_return bad_request("resource name may not be empty");
  if (argument.find('/') == std::string::npos) argument.insert(0, "pods/");
  SKIFF_CO_TRY(const auto names, co_await find_name(s, argument));
  if (names.size() != 1) co_return bad_request("expected a single resource type");
  SKIFF_CO_TRY(const ObjectPtr object, co_await s->client.get(s->ref_of(names[0])));
  if (names[0].resource->is("", "pods")) co_return FoundPod{object, PodPtr(object)};
  SKIFF_CO_TRY(const api::LabelSelector selector, selector_of_pods(object->root()));
  const client::ListOptions options{.label_selector = selector.to_string()};
  if (options.label_selector.empty()) co_return bad_request(argument + " has no pod selector");
  SKIFF_CO_TRY(const auto pods,
               co_await s->client.list(client::resources::kPods.in(s->ns), options));
  if (pods.items.empty()) co_return bad_request("no pods found for " + argument);
  co_return FoundPod{object, PodPtr(most_active_pod(pods.items)), pods.items.size()};
}

std::vector<api::corev1::Container> all_containers_of(api::corev1::Pod pod) {
  std::vector<api::corev1::Container> out;
  for (const auto c : pod.spec().init_containers()) out.push_back(c);
  for (const auto c : pod.spec().containers()) out.push_back(c);
  for (const auto c : pod.spec().ephemeral_containers()) out.emplace_back(c.json());
  return out;
}

Result<PodContainer> choose_container(const Request& r, const PodPtr& pod) {
  const auto containers = all_containers_of(*pod);
  std::string name = r.container;
  if (name.empty()) name = pod->annotations()["kubectl.kubernetes.io/default-container"];
  if (std::ranges::any_of(containers, [&](auto c) { return c.name() == name; }))
    return PodContainer{pod, name};
  if (!name.empty()) {
    // Only logs tolerates a wrong annotation.
    if (!r.container.empty() || r.verb != "logs") {
      return bad_request(fmt::format("container {} is not valid for pod {} out of: {}", name,
                                     pod->name(), container_choices(*pod)));
    }
    print_err("Default container name \"{}\" not found in pod {}\n", name, pod->name());
  }
  name = pod->spec().containers()[0].name();
  if (containers.size() > 1 && !r.options.quiet) {
    print_err("Defaulted container \"{}\" out of: {}\n", name, container_choices(*pod));
  }
  return PodContainer{pod, name};
}

Task<Result<PodContainer>> find_live_container(Session* s, std::string argument,
                                               std::string action) {
  SKIFF_CO_TRY(const FoundPod found, co_await find_pod(s, std::move(argument)));
  if (const auto phase = found.pod->status().phase(); api::is_terminal_phase(phase)) {
    co_return bad_request(fmt::format(
        "cannot {} a container in a completed pod; current phase is {}", action, phase));
  }
  co_return choose_container(s->request, found.pod);
}

}  // namespace skiff::kubectl
