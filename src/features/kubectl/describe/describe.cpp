// kubectl describe: prints an object with related objects and Events.
#include <fmt/format.h>

#include <algorithm>
#include <cstdio>

#include "describe/description.hpp"
#include "output.hpp"
#include "skiff/api/age.hpp"
#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

using api::ObjectPtr;
using api::Value;

// "podCIDR" -> "Pod CIDR"; names with other characters than letters stay as they are.
std::string title(std::string_view name) {
  const auto upper = [](char c) { return c >= 'A' && c <= 'Z'; };
  const auto lower = [](char c) { return c >= 'a' && c <= 'z'; };
  for (const char c : name) {
    if (!upper(c) && !lower(c) && c != '-') return std::string(name);
  }
  std::vector<std::string> words;
  for (std::size_t i = 0; i < name.size(); ++i) {
    const bool after_word = i > 0 && upper(name[i]) && !upper(name[i - 1]);
    const bool last_capital =
        i > 0 && upper(name[i]) && upper(name[i - 1]) && i + 1 < name.size() && lower(name[i + 1]);
    if (i == 0 || after_word || last_capital) words.emplace_back();
    words.back() += name[i];
  }
  std::string out;
  for (std::string& word : words) {
    std::string capitals = word;
    std::ranges::transform(capitals, capitals.begin(), ::toupper);
    const bool short_for = capitals == "API" || capitals == "URL" || capitals == "UID" ||
                           capitals == "OSB" || capitals == "GUID";
    word[0] = capitals[0];
    out += (out.empty() ? "" : " ") + (short_for ? capitals : word);
  }
  return out;
}

bool is_shown_before(std::string_view path) {
  return path == ".metadata.managedFields" || path == ".metadata.name" ||
         path == ".metadata.namespace" || path == ".metadata.labels" ||
         path == ".metadata.annotations";
}

void fields(Description& out, int level, const Value& object, const std::string& path) {
  for (const auto& [name, value] : sorted_members(object)) {
    const std::string below = path + "." + name;
    if (is_shown_before(below)) continue;
    if (value->is_object()) {
      out.line(level, title(name) + ":");
      fields(out, level + 1, *value, below);
    } else if (value->is_array()) {
      out.line(level, title(name) + ":");
      for (const Value& item : value->items()) {
        if (item.is_object()) fields(out, level + 1, item, below);
        if (!item.is_object()) out.line(level + 1, text_of(item));
      }
    } else {
      out.field(level, title(name), value->is_null() ? "<nil>" : text_of(*value));
    }
  }
}

Task<Result<std::vector<Value>>> listed(Session* s, client::Ref ref, client::ListOptions options) {
  SKIFF_CO_TRY(auto list, co_await s->client.list(std::move(ref), std::move(options)));
  std::vector<Value> out;
  for (const ObjectPtr& object : list.items) out.push_back(object->root());
  co_return out;
}

// Pods or ReplicaSets that `owner` made.
Task<Result<std::vector<Value>>> made_by(Session* s, client::Ref ref, ObjectPtr owner) {
  client::ListOptions options;
  options.label_selector = selector_text((*owner)["spec"]["selector"]);
  SKIFF_CO_TRY(auto all, co_await listed(s, std::move(ref), std::move(options)));
  std::erase_if(all, [&](const Value& object) {
    const Value* controller = api::controller_of(object);
    return controller == nullptr || (*controller)["uid"].as_string() != owner->uid();
  });
  co_return all;
}

// A node's pods that have not ended, and its lease.
Task<Result<void>> node(Session* s, ObjectPtr object, Description* out) {
  client::ListOptions options;
  options.field_selector =
      "spec.nodeName=" + object->name() + ",status.phase!=Succeeded,status.phase!=Failed";
  SKIFF_CO_TRY(const auto pods, co_await listed(s, client::resources::kPods, std::move(options)));
  client::Ref ref = client::resources::kLeases.at("kube-node-lease", object->name());
  const auto lease = co_await s->client.get(std::move(ref));
  const Value none;
  describe_node(*out, object->root(), lease ? (*lease)->root() : none, pods, s->env.clock->wall());
  co_return Result<void>();
}

Task<Result<void>> service(Session* s, ObjectPtr object, Description* out) {
  client::ListOptions options;
  options.label_selector = "kubernetes.io/service-name=" + object->name();
  client::Ref ref = client::resources::kEndpointSlices.in(object->ns());
  SKIFF_CO_TRY(const auto slices, co_await listed(s, std::move(ref), std::move(options)));
  describe_service(*out, object->root(), slices);
  co_return Result<void>();
}

// The kinds that are described without related objects.
constexpr std::pair<std::string_view, void (*)(Description&, const Value&)> kSelfContained[] = {
    {"v1/ConfigMap", describe_config_map},
    {"v1/Secret", describe_secret},
    {"v1/ResourceQuota", describe_quota},
    {"v1/ServiceAccount", describe_service_account},
    {"batch/v1/Job", describe_job},
    {"batch/v1/CronJob", describe_cron_job},
    {"storage.k8s.io/v1/StorageClass", describe_storage_class},
    {"rbac.authorization.k8s.io/v1/Role", describe_role},
    {"rbac.authorization.k8s.io/v1/ClusterRole", describe_role},
    {"rbac.authorization.k8s.io/v1/RoleBinding", describe_role_binding},
    {"rbac.authorization.k8s.io/v1/ClusterRoleBinding", describe_role_binding},
};

Task<Result<void>> namespace_with_limits(Session* s, ObjectPtr object, Description* out) {
  const client::ListOptions all;
  client::Ref ref = client::resources::kResourceQuotas.in(object->name());
  SKIFF_CO_TRY(const auto quotas, co_await listed(s, ref, all));
  ref.resource = "limitranges";
  SKIFF_CO_TRY(const auto ranges, co_await listed(s, ref, all));
  describe_namespace(*out, object->root(), quotas, ranges);
  co_return Result<void>();
}

Task<Result<void>> describe_kind(Session* s, ObjectPtr object, Description* out) {
  const std::string kind = object->api_version() + "/" + object->kind();
  const Value& root = object->root();
  if (kind == "v1/Node") co_return co_await node(s, object, out);
  if (kind == "v1/Service") co_return co_await service(s, object, out);
  if (kind == "v1/Namespace") co_return co_await namespace_with_limits(s, object, out);
  for (const auto& [name, describe] : kSelfContained) {
    if (kind != name) continue;
    describe(*out, root);
    co_return Result<void>();
  }
  if (kind == "apps/v1/Deployment") {
    client::Ref ref = client::resources::kReplicaSets.in(object->ns());
    SKIFF_CO_TRY(const auto sets, co_await made_by(s, std::move(ref), object));
    describe_deployment(*out, root, sets);
  } else if (kind == "apps/v1/ReplicaSet" || kind == "apps/v1/DaemonSet" ||
             kind == "apps/v1/StatefulSet") {
    client::Ref ref = client::resources::kPods.in(object->ns());
    SKIFF_CO_TRY(const auto pods, co_await made_by(s, std::move(ref), object));
    if (object->kind() == "ReplicaSet") describe_replica_set(*out, root, pods);
    if (object->kind() == "DaemonSet") describe_daemon_set(*out, root, pods);
    if (object->kind() == "StatefulSet") describe_stateful_set(*out, root, pods);
  } else if (kind == "v1/PersistentVolumeClaim") {
    const client::ListOptions all;
    client::Ref ref = client::resources::kPods.in(object->ns());
    SKIFF_CO_TRY(const auto pods, co_await listed(s, ref, all));
    describe_claim(*out, root, pods);
  } else if (kind == "networking.k8s.io/v1/Ingress") {
    const client::ListOptions all;
    client::Ref ref = client::resources::kServices.in(object->ns());
    SKIFF_CO_TRY(const auto services, co_await listed(s, ref, all));
    ref = client::resources::kEndpointSlices.in(object->ns());
    SKIFF_CO_TRY(const auto slices, co_await listed(s, ref, all));
    describe_ingress(*out, root, services, slices);
  } else if (kind == "v1/Pod") {
    describe_pod(*out, root, s->env.clock->wall());
  } else {
    describe_any(*out, root);
  }
  co_return Result<void>();
}

std::string interval(const Value& event, WallTime now) {
  const Value& micro = event["eventTime"];
  const std::string since = api::age_of(micro.is_null() ? event["firstTimestamp"] : micro, now);
  const Value& series = event["series"];
  const std::int64_t count =
      series.is_object() ? series["count"].as_int() : event["count"].as_int();
  if (!series.is_object() && count < 2) return since;
  const Value& last = series.is_object() ? series["lastObservedTime"] : event["lastTimestamp"];
  return fmt::format("{} (x{} over {})", api::age_of(last, now), count, since);
}

Task<Result<void>> add_events(Session* s, ObjectPtr object, Description* out) {
  client::ListOptions options;
  options.field_selector = "involvedObject.uid=" + object->uid();
  // A node's events may be about its name alone.
  if (object->kind() == "Node") options.field_selector = "involvedObject.name=" + object->name();
  const std::string ns = object->ns().empty() ? "" : object->ns();
  client::Ref ref = client::resources::kEvents.in(ns);
  SKIFF_CO_TRY(auto events, co_await listed(s, std::move(ref), std::move(options)));
  if (events.empty()) {
    out->line(0, "Events:\t<none>");
    co_return Result<void>();
  }
  out->end_section();
  const auto last_seen = [](const Value& e) {
    const std::string& last = e["lastTimestamp"].as_string();
    return last.empty() ? e["eventTime"].as_string() : last;
  };
  std::stable_sort(events.begin(), events.end(),
                   [&](const Value& a, const Value& b) { return last_seen(a) < last_seen(b); });
  out->line(0, "Events:");
  out->line(1, "Type\tReason\tAge\tFrom\tMessage");
  out->line(1, "----\t------\t----\t----\t-------");
  for (const Value& e : events) {
    const std::string& component = e["source"]["component"].as_string();
    std::string_view message = e["message"].as_string();
    while (message.ends_with('\n')) message.remove_suffix(1);
    const std::string& part = e["involvedObject"]["fieldPath"].as_string();
    out->line(1, fmt::format("{}\t{}\t{}\t{}\t{}", e["type"].as_string(), e["reason"].as_string(),
                             interval(e, s->env.clock->wall()),
                             component.empty() ? e["reportingComponent"].as_string() : component,
                             part + (part.empty() ? "" : ": ") + std::string(message)));
  }
  co_return Result<void>();
}

Task<Result<void>> describe_one(Session* s, ObjectPtr object) {
  Description out;
  SKIFF_CO_CHECK(co_await describe_kind(s, object, &out));
  const std::string& kind = object->kind();
  const bool events = s->request.options.text("show-events") != "false" && kind != "Secret" &&
                      kind != "Namespace" && kind != "ResourceQuota" &&
                      !object->api_version().starts_with("rbac.");
  if (events) SKIFF_CO_CHECK(co_await add_events(s, object, &out));
  std::fputs(out.take().c_str(), stdout);
  co_return Result<void>();
}

Task<Result<std::vector<ObjectPtr>>> by_name_or_prefix(Session* s, Named named) {
  client::Ref ref = s->ref_of(named);
  const auto exact = co_await s->client.get(ref);
  if (exact) co_return std::vector<ObjectPtr>(1, *exact);
  if (exact.error().code != Code::not_found || !s->request.files.empty()) co_return exact.error();
  ref.name.clear();
  const client::ListOptions all;
  SKIFF_CO_TRY(auto list, co_await s->client.list(ref, all));
  std::erase_if(list.items, [&](const ObjectPtr& o) { return !o->name().starts_with(named.name); });
  if (list.items.empty()) co_return exact.error();
  co_return std::move(list.items);
}

}  // namespace

void describe_any(Description& out, const Value& object) {
  describe_name(out, object);
  describe_labels(out, object);
  fields(out, 0, object, "");
}

Task<Result<int>> run_describe(Session* s) {
  SKIFF_CO_TRY(const auto names, co_await find_requested(s));
  if (s->failed && names.empty()) co_return 1;
  if (names.empty()) {
    co_return Error{Code::bad_request, "You must specify the type of resource to describe."};
  }
  bool first = true;
  for (const Named& n : names) {
    std::vector<ObjectPtr> objects;
    if (!n.name.empty()) {
      SKIFF_CO_TRY(objects, co_await by_name_or_prefix(s, n));
    } else {
      client::ListOptions options;
      options.label_selector = s->request.selector;
      SKIFF_CO_TRY(auto list, co_await s->client.list(s->ref_of(*n.resource), options));
      objects = std::move(list.items);
    }
    for (const ObjectPtr& object : objects) {
      const bool by_prefix = !n.name.empty() && n.name != object->name();
      if (!first && !by_prefix) std::printf("\n\n");
      first = false;
      SKIFF_CO_CHECK(co_await describe_one(s, object));
      if (by_prefix) std::printf("\n");
    }
  }
  if (first) std::fprintf(stderr, "No resources found in %s namespace.\n", s->ns.c_str());
  co_return 0;
}

}  // namespace skiff::kubectl
