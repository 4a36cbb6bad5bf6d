// Formats `describe` output as sections of aligned labels and values.
#pragma once

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "skiff/api/value.hpp"
#include "skiff/base/clock.hpp"

namespace skiff::kubectl {

// Aligns tab-terminated cells. A column's width is that of its widest cell among adjacent lines
// plus two spaces, so each section is aligned independently.
std::string align(std::string_view text);

class Description {
 public:
  // One line, `level` steps of two spaces to the right; tabs divide its cells.
  void line(int level, std::string_view text);
  void field(int level, std::string_view label, std::string_view value);
  // "key=value" below each other, sorted; "<none>" for none.
  void labels(int level, std::string_view label, const api::Value& map);
  void annotations(int level, std::string_view label, const api::Value& map);
  // Aligns the rows added so far independently of later ones.
  void end_section();
  std::string take();

 private:
  std::string done_;
  std::string open_;
};

// Members sorted by their names.
std::vector<std::pair<std::string, const api::Value*>> sorted_members(const api::Value& map);
// "a=1,b=2", sorted; "<none>" for none.
std::string joined_labels(const api::Value& map);
// A selector with its expressions: "app=web,tier in (a,b)".
std::string selector_text(const api::Value& selector);
// Formats as "Thu, 24 Dec 2026 20:15:00 +0000", in the local time zone.
std::string long_time(const api::Value& timestamp);
std::string text_of(const api::Value& scalar);

// Parts that many kinds have: name and namespace, labels and annotations, and so on.
void describe_name(Description& out, const api::Value& object);
void describe_labels(Description& out, const api::Value& object);
void describe_controller(Description& out, const api::Value& object);
void describe_conditions(Description& out, const api::Value& status);
void describe_pod_phases(Description& out, const std::vector<api::Value>& pods);

// The parts of a pod, or of a template's pods (`is_template`: one step further in, and no status).
void describe_containers(Description& out, const api::Value& pod, bool is_template);
void describe_volumes(Description& out, const api::Value& spec, bool is_template);
void describe_template(Description& out, const api::Value& pod_template);
void describe_tolerations(Description& out, int level, const api::Value& tolerations);

// Whole objects of one kind, without their events.
void describe_pod(Description& out, const api::Value& pod, WallTime now);
void describe_deployment(Description& out, const api::Value& object,
                         const std::vector<api::Value>& replica_sets);
void describe_replica_set(Description& out, const api::Value& object,
                          const std::vector<api::Value>& pods);
void describe_service(Description& out, const api::Value& object,
                      const std::vector<api::Value>& slices);
// `slices` are all EndpointSlices of the namespace.
void describe_ingress(Description& out, const api::Value& object,
                      const std::vector<api::Value>& services,
                      const std::vector<api::Value>& slices);
void describe_job(Description& out, const api::Value& object);
void describe_cron_job(Description& out, const api::Value& object);
void describe_daemon_set(Description& out, const api::Value& object,
                         const std::vector<api::Value>& pods);
void describe_stateful_set(Description& out, const api::Value& object,
                           const std::vector<api::Value>& pods);
void describe_namespace(Description& out, const api::Value& object,
                        const std::vector<api::Value>& quotas,
                        const std::vector<api::Value>& limit_ranges);
void describe_quota(Description& out, const api::Value& object);
// `pods` are all pods of the namespace.
void describe_claim(Description& out, const api::Value& object,
                    const std::vector<api::Value>& pods);
void describe_storage_class(Description& out, const api::Value& object);
void describe_service_account(Description& out, const api::Value& object);
// These two also describe the cluster-scoped kinds.
void describe_role(Description& out, const api::Value& object);
void describe_role_binding(Description& out, const api::Value& object);
void describe_config_map(Description& out, const api::Value& object);
void describe_secret(Description& out, const api::Value& object);
void describe_node(Description& out, const api::Value& node, const api::Value& lease,
                   const std::vector<api::Value>& pods, WallTime now);
// Any other kind: its fields as they are, under readable names.
void describe_any(Description& out, const api::Value& object);

}  // namespace skiff::kubectl
