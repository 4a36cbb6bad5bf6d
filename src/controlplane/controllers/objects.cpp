#include "objects.hpp"

#include <set>

#include "skiff/api/editors/meta.hpp"
#include "skiff/lib/base/fnv.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::controllers {

std::optional<WallTime> time_of(std::string_view text) {
  if (text.empty()) return std::nullopt;
  const auto parsed = parse_clamped_time(text);
  if (!parsed) return std::nullopt;
  return *parsed;
}

WallTime created_at(api::ObjectView object) {
  return time_of(api::object_meta(object.json()).creation_timestamp()).value_or(WallTime{});
}

bool pod_active(corev1::Pod pod) { return !api::is_pod_terminal(pod) && !pod.deleting(); }

bool pod_terminating(corev1::Pod pod) { return !api::is_pod_terminal(pod) && pod.deleting(); }

std::optional<WallTime> pod_ready_since(corev1::Pod pod) {
  const corev1::PodCondition ready = api::find_condition(pod.status(), "Ready");
  if (ready.status() != "True") return std::nullopt;
  return time_of(ready.last_transition_time());
}

std::vector<corev1::ContainerStatus> sidecar_statuses(corev1::Pod pod) {
  std::set<std::string> names;
  for (const auto container : pod.spec().init_containers()) {
    if (api::is_sidecar(container)) names.insert(container.name());
  }
  std::vector<corev1::ContainerStatus> statuses;
  for (const auto status : pod.status().init_container_statuses()) {
    if (names.contains(status.name())) statuses.push_back(status);
  }
  return statuses;
}

bool pod_available(corev1::Pod pod, Duration min_ready, WallTime now,
                   std::optional<Duration>* wait) {
  if (!api::is_ready(pod)) return false;
  if (min_ready <= Duration{}) return true;
  const std::optional<WallTime> since = pod_ready_since(pod);
  if (!since) return false;
  const Duration left = *since + min_ready - now;
  if (left <= Duration{}) return true;
  if (wait != nullptr) keep_earliest(*wait, left);
  return false;
}

bool controlled_by(api::ObjectView object, std::string_view uid) {
  const metav1::OwnerReference owner = api::controller_of(object);
  return owner.is_set() && owner.uid() == uid;
}

std::int64_t int_or_percent(const Value& value, std::int64_t total, bool round_up,
                            std::int64_t fallback) {
  if (value.is_null()) return fallback;
  if (value.is_int()) return value.as_int();
  const auto& text = value.as_string();
  if (!text.ends_with('%')) return parse_integer(text).value_or(0);
  const std::int64_t percent =
      parse_integer(std::string_view(text).substr(0, text.size() - 1)).value_or(0);
  const std::int64_t scaled = percent * total;
  return round_up ? (scaled + 99) / 100 : scaled / 100;
}

std::string template_hash(const Value& pod_template, std::optional<std::int64_t> collisions) {
  std::string text;
  append_canonical_json(text, pod_template);
  if (collisions) text += fmt::format("#{}", *collisions);
  static constexpr std::string_view kSafe = "bcdfghjklmnpqrstvwxz2456789";
  std::string encoded = fmt::to_string(fnv1a_32(text));
  for (char& c : encoded) c = kSafe[static_cast<std::uint8_t>(c) % kSafe.size()];
  return encoded;
}

bool namespace_terminating(const Error& error) {
  return error.code == Code::forbidden && has_cause(error, "NamespaceTerminating");
}

}  // namespace skiff::controllers
