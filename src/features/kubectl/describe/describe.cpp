// kubectl describe: prints an object with related objects and Events.
#include <fmt/format.h>

#include <algorithm>

#include "describe/description.hpp"
#include "output.hpp"
#include "skiff/api/client/resource.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/lib/base/print.hpp"
#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

namespace appsv1 = api::appsv1;
namespace corev1 = api::corev1;
using api::ObjectPtr;
using api::Value;
using api::discoveryv1::EndpointSlice;

// "podCIDR" -> "Pod CIDR"; names with other characters than letters stay as they are.
std::string field_label(std::string_view name) {
  const auto is_upper = [](char c) { return c >= 'A' && c <= 'Z'; };
  const auto is_lower = [](char c) { return c >= 'a' && c <= 'z'; };
  for (const char c : name) {
    if (!is_upper(c) && !is_lower(c) && c != '-') return std::string(name);
  }
  std::vector<std::string> parts;
  for (std::size_t i = 0; i < name.size(); ++i) {
    const bool after_word = i > 0 && is_upper(name[i]) && !is_upper(name[i - 1]);
    const bool last_capital = i > 0 && is_upper(name[i]) && is_upper(name[i - 1]) &&
                              i + 1 < name.size() && is_lower(name[i + 1]);
    if (i == 0 || after_word || last_capital) parts.emplace_back();
    parts.back() += name[i];
  }
  std::string out;
  for (std::string& word : parts) {
    const std::string capitals = upper(word);
    const bool is_acronym = capitals == "API" || capitals == "URL" || capitals == "UID" ||
                            capitals == "OSB" || capitals == "GUID";
    word[0] = capitals[0];
    out += (out.empty() ? "" : " ") + (is_acronym ? capitals : word);
  }
  return out;
}

bool is_skipped_path(std::string_view path) {
  return path == ".metadata.managedFields" || path == ".metadata.name" ||
         path == ".metadata.namespace" || path == ".metadata.labels" ||
         path == ".metadata.annotations";
}

void describe_fields(Description& out, int level, const Value& object, const std::string& path) {
  for (const auto& [name, value] : sorted_entries(api::MapView<Value>(object))) {
    const std::string child_path = path + "." + name;
    if (is_skipped_path(child_path)) continue;
    if (value.is_object()) {
      out.line(level, field_label(name) + ":");
      describe_fields(out, level + 1, value, child_path);
    } else if (value.is_array()) {
      out.line(level, field_label(name) + ":");
      for (const Value& item : value.items()) {
        if (item.is_object()) describe_fields(out, level + 1, item, child_path);
        if (!item.is_object()) out.line(level + 1, text_of(item));
      }
    } else {
      out.field(level, field_label(name), value.is_null() ? "<nil>" : text_of(value));
    }
  }
}

// An empty `ns` means all namespaces.
template <class T>
Task<Result<Objects<T>>> list_objects(Session* s, std::string ns, client::ListOptions options) {
  const client::Resource<T> resource(s->client);
  SKIFF_CO_TRY(auto list, co_await resource.list(ns, options));
  co_return std::move(list.items);
}

// The pods or ReplicaSets that `owner`, a workload of the kind `Owner`, controls.
template <class T, class Owner>
Task<Result<Objects<T>>> list_controlled(Session* s, Owner owner) {
  client::ListOptions options;
  options.label_selector = selector_text(owner.spec().selector());
  SKIFF_CO_TRY(auto objects, co_await list_objects<T>(s, owner.ns(), options));
  std::erase_if(objects, [&](const api::Ptr<T>& object) {
    const auto controller = api::controller_of(*object);
    return !controller.is_set() || controller.uid() != owner.uid();
  });
  co_return objects;
}

Task<Result<void>> fetch_and_describe_node(Session* s, corev1::Node node, Description* out) {
  client::ListOptions options;
  options.field_selector =
      "spec.nodeName=" + node.name() + ",status.phase!=Succeeded,status.phase!=Failed";
  SKIFF_CO_TRY(const Pods pods, co_await list_objects<corev1::Pod>(s, "", options));
  client::Ref ref = client::resources::kLeases.at("kube-node-lease", node.name());
  const auto found = co_await s->client.get(std::move(ref));
  if (!found && found.error().code != Code::not_found && found.error().code != Code::forbidden)
    co_return found.error();
  const api::Ptr<api::coordinationv1::Lease> lease(found ? *found : ObjectPtr());
  describe_node(*out, node, *lease, pods, s->env.clock->wall());
  co_return Result<void>();
}

template <class T, void (*Describe)(Description&, T)>
void describe_as(Description& out, const Value& object) {
  Describe(out, T(object));
}

// The kinds that are described without related objects.
constexpr std::pair<std::string_view, void (*)(Description&, const Value&)> kSelfContained[] = {
    {"v1/ConfigMap", describe_as<corev1::ConfigMap, describe_config_map>},
    {"v1/Secret", describe_as<corev1::Secret, describe_secret>},
    {"v1/ResourceQuota", describe_as<corev1::ResourceQuota, describe_quota>},
    {"v1/ServiceAccount", describe_as<corev1::ServiceAccount, describe_service_account>},
    {"batch/v1/Job", describe_as<api::batchv1::Job, describe_job>},
    {"batch/v1/CronJob", describe_as<api::batchv1::CronJob, describe_cron_job>},
    {"storage.k8s.io/v1/StorageClass",
     describe_as<api::storagev1::StorageClass, describe_storage_class>},
    {"rbac.authorization.k8s.io/v1/Role", describe_as<api::rbacv1::Role, describe_role>},
    {"rbac.authorization.k8s.io/v1/ClusterRole", describe_as<api::rbacv1::Role, describe_role>},
    {"rbac.authorization.k8s.io/v1/RoleBinding",
     describe_as<api::rbacv1::RoleBinding, describe_role_binding>},
    {"rbac.authorization.k8s.io/v1/ClusterRoleBinding",
     describe_as<api::rbacv1::RoleBinding, describe_role_binding>},
};

Task<Result<void>> describe_kind(Session* s, ObjectPtr object, Description* out) {
  const std::string kind = object->api_version() + "/" + object->kind();
  const Value& root = object->root();
  for (const auto& [name, describe] : kSelfContained) {
    if (kind != name) continue;
    describe(*out, root);
    co_return Result<void>();
  }
  const std::string ns = kind == "v1/Namespace" ? object->name() : object->ns();
  client::ListOptions options;
  if (kind == "v1/Node") {
    SKIFF_CO_CHECK(co_await fetch_and_describe_node(s, corev1::Node(root), out));
  } else if (kind == "v1/Service") {
    options.label_selector = "kubernetes.io/service-name=" + object->name();
    SKIFF_CO_TRY(const auto slices, co_await list_objects<EndpointSlice>(s, ns, options));
    describe_service(*out, corev1::Service(root), slices);
  } else if (kind == "v1/Namespace") {
    SKIFF_CO_TRY(const auto quotas, co_await list_objects<corev1::ResourceQuota>(s, ns, options));
    SKIFF_CO_TRY(const auto ranges, co_await list_objects<corev1::LimitRange>(s, ns, options));
    describe_namespace(*out, corev1::Namespace(root), quotas, ranges);
  } else if (kind == "apps/v1/Deployment") {
    const appsv1::Deployment deployment(root);
    SKIFF_CO_TRY(const auto sets, co_await list_controlled<appsv1::ReplicaSet>(s, deployment));
    describe_deployment(*out, deployment, sets);
  } else if (kind == "apps/v1/ReplicaSet") {
    const appsv1::ReplicaSet set(root);
    SKIFF_CO_TRY(const Pods pods, co_await list_controlled<corev1::Pod>(s, set));
    describe_replica_set(*out, set, pods);
  } else if (kind == "apps/v1/DaemonSet") {
    const appsv1::DaemonSet set(root);
    SKIFF_CO_TRY(const Pods pods, co_await list_controlled<corev1::Pod>(s, set));
    describe_daemon_set(*out, set, pods);
  } else if (kind == "apps/v1/StatefulSet") {
    const appsv1::StatefulSet set(root);
    SKIFF_CO_TRY(const Pods pods, co_await list_controlled<corev1::Pod>(s, set));
    describe_stateful_set(*out, set, pods);
  } else if (kind == "v1/PersistentVolumeClaim") {
    SKIFF_CO_TRY(const Pods pods, co_await list_objects<corev1::Pod>(s, ns, options));
    describe_claim(*out, corev1::PersistentVolumeClaim(root), pods);
  } else if (kind == "networking.k8s.io/v1/Ingress") {
    SKIFF_CO_TRY(const auto services, co_await list_objects<corev1::Service>(s, ns, options));
    SKIFF_CO_TRY(const auto slices, co_await list_objects<EndpointSlice>(s, ns, options));
    describe_ingress(*out, api::networkingv1::Ingress(root), services, slices);
  } else if (kind == "v1/Pod") {
    describe_pod(*out, corev1::Pod(root), s->env.clock->wall());
  } else {
    describe_any(*out, root);
  }
  co_return Result<void>();
}

Task<Result<void>> add_events(Session* s, ObjectPtr object, Description* out) {
  client::ListOptions options;
  options.field_selector = "involvedObject.uid=" + object->uid();
  // The events of a node may refer to it by name only.
  if (object->kind() == "Node") options.field_selector = "involvedObject.name=" + object->name();
  SKIFF_CO_TRY(auto events, co_await list_objects<corev1::Event>(s, object->ns(), options));
  if (events.empty()) {
    out->line(0, "Events:\t<none>");
    co_return Result<void>();
  }
  out->end_section();
  std::ranges::stable_sort(events, {}, [](const api::Ptr<corev1::Event>& event) {
    return event->last_timestamp().empty() ? event->event_time() : event->last_timestamp();
  });
  out->line(0, "Events:");
  out->line(1, "Type\tReason\tAge\tFrom\tMessage");
  out->line(1, "----\t------\t----\t----\t-------");
  for (const auto& event : events) {
    const auto& component = event->source().component();
    std::string_view message = event->message();
    while (message.ends_with('\n')) message.remove_suffix(1);
    const auto& path = event->involved_object().field_path();
    out->line(1, fmt::format("{}\t{}\t{}\t{}\t{}", event->type(), event->reason(),
                             event_age(*event, s->env.clock->wall()),
                             component.empty() ? event->reporting_component() : component,
                             path + (path.empty() ? "" : ": ") + std::string(message)));
  }
  co_return Result<void>();
}

Task<Result<void>> describe_one(Session* s, ObjectPtr object, bool is_only_one) {
  Description out;
  SKIFF_CO_CHECK(co_await describe_kind(s, object, &out));
  const auto& kind = object->kind();
  const bool events = s->request.options.show_events.value_or(is_only_one) && kind != "Secret" &&
                      kind != "Namespace" && kind != "ResourceQuota" &&
                      !object->api_version().starts_with("rbac.");
  if (events) {
    const Result<void> added = co_await add_events(s, object, &out);
    // Many users may read an object, but no events.
    if (!added && added.error().code != Code::forbidden) s->report_error(added.error());
  }
  print_out("{}", out.take());
  co_return Result<void>();
}

// In the form TYPE NAME, a name that no object has is a prefix.
Task<Result<std::vector<ObjectPtr>>> find_described(Session* s, NamedResource named) {
  client::Ref ref = s->ref_of(named);
  if (ref.name.empty()) {
    SKIFF_CO_TRY(auto list, co_await s->client.list(ref, {.label_selector = s->request.selector}));
    co_return std::move(list.items);
  }
  const auto exact = co_await s->client.get(ref);
  if (exact) co_return std::vector<ObjectPtr>(1, *exact);
  if (exact.error().code != Code::not_found || s->request.arguments.size() != 2 ||
      s->request.arguments[0].find('/') != std::string::npos)
    co_return exact.error();
  ref.name.clear();
  SKIFF_CO_TRY(auto list, co_await s->client.list(ref, {}));
  std::erase_if(list.items,
                [&](const ObjectPtr& o) { return !o->name().starts_with(named.name.value()); });
  if (list.items.empty()) co_return exact.error();
  co_return std::move(list.items);
}

}  // namespace

void describe_any(Description& out, const Value& object) {
  describe_name(out, api::ObjectView(object));
  describe_labels_and_annotations(out, api::ObjectView(object));
  describe_fields(out, 0, object, "");
}

Task<Result<int>> run_describe(Session* s) {
  SKIFF_CO_TRY(const auto names, co_await find_requested(s));
  if (s->failed && names.empty()) co_return 1;
  if (names.empty()) {
    co_return Error{Code::bad_request, "You must specify the type of resource to describe."};
  }
  bool first = true;
  for (const NamedResource& n : names) {
    const auto objects = co_await find_described(s, n);
    if (!objects) {
      s->report_error(objects.error());
      continue;
    }
    for (const ObjectPtr& object : *objects) {
      const bool by_prefix = n.name && n.name.value() != object->name();
      if (!first && !by_prefix) print_out("\n\n");
      first = false;
      const auto described =
          co_await describe_one(s, object, names.size() == 1 && objects->size() == 1 && !by_prefix);
      if (!described) s->report_error(described.error());
      if (by_prefix) print_out("\n");
    }
  }
  if (first && !s->failed)
    print_err("No resources found{}\n",
              s->request.all_namespaces ? "" : fmt::format(" in {} namespace.", s->ns));
  co_return 0;
}

}  // namespace skiff::kubectl
