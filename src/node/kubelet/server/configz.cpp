// The kubelet's /configz endpoint.
#include <fmt/format.h>

#include "node/node.hpp"
#include "server/node_api.hpp"
#include "skiff/api/editors/kubeletconfig.hpp"
#include "skiff/api/schedule.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::kubelet {

Value configz(const Options& o) {
  Value out;
  const auto config = api::edit<api::kubeletconfigv1::KubeletConfiguration>(out);
  config.set_address(o.bind_address)
      .set_port(o.port)
      .set_cluster_domain(o.cluster_domain)
      .set_max_pods(o.max_pods)
      .set_pod_pids_limit(o.pod_pids_limit)
      .set_container_log_max_size(fmt::to_string(o.log_max_bytes))
      .set_container_log_max_files(o.log_max_files)
      .set_image_gc_high_threshold_percent(o.image_gc_high)
      .set_image_gc_low_threshold_percent(o.image_gc_low)
      .set_image_pull_credentials_verification_policy(
          kImageVerificationNames[static_cast<std::size_t>(o.image_verification)])
      .set_preloaded_images_verification_allowlist(api::omit_empty(o.image_allowlist));
  for (const std::string& address : split_nonempty<std::string>(o.cluster_dns, ","))
    config.cluster_dns().add(address);
  for (const auto& [signal, text] : o.eviction_hard) config.eviction_hard().set(signal, text);
  if (!o.eviction_soft.empty()) {
    for (const auto& [signal, text] : o.eviction_soft) config.eviction_soft().set(signal, text);
    for (const auto& [signal, length] : o.eviction_soft_grace)
      config.eviction_soft_grace_period().set(signal, api::format_go_duration(length));
    config.set_eviction_max_pod_grace_period(
        std::chrono::duration_cast<std::chrono::seconds>(o.eviction_max_grace).count());
  }
  for (const auto& [name, amount] : o.reserved) config.system_reserved().set(name, amount);
  config.set_shutdown_grace_period(api::format_go_duration(o.shutdown_grace))
      .set_shutdown_grace_period_critical_pods(api::format_go_duration(o.shutdown_grace_critical))
      .set_pod_logs_dir(o.log_dir)
      .set_enable_system_log_handler(!o.node_log_dir.empty())
      .set_enable_system_log_query(o.node_log_query)
      .set_static_pod_path(api::omit_empty(o.static_pods));
  for (const std::string& text : o.node_taints)
    config.register_with_taints().add(parse_taint(text));
  if (!o.provider_id.empty()) out.set("providerID", o.provider_id);
  return Value::object({{"kubeletconfig", std::move(out)}});
}

}  // namespace skiff::kubelet
