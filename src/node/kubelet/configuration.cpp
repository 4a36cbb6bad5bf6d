// Parses KubeletConfiguration files.
#include "common/api_types.hpp"
#include "common/config_fields.hpp"
#include "node/pressure.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/api/value.hpp"
#include "skiff/api/views/kubeletconfig.hpp"
#include "skiff/lib/linux/netlink.hpp"
#include "skiff/node/kubelet/kubelet.hpp"
#include "spec/admission.hpp"

namespace skiff::kubelet {
namespace {

Result<std::int64_t> integer_in_range(std::string_view field, const Value& value,
                                      std::int64_t minimum, std::int64_t maximum) {
  if (value.is_int() && value.as_int() >= minimum && value.as_int() <= maximum)
    return value.as_int();
  return field_error(field, fmt::format("expected a number from {} to {}", minimum, maximum));
}

template <std::int64_t Options::*member, std::int64_t minimum, std::int64_t maximum>
Result<void> set_integer_option(std::string_view field, const Value& value, Options& o) {
  SKIFF_TRY(o.*member, integer_in_range(field, value, minimum, maximum));
  return {};
}

template <bool Options::*member>
Result<void> set_bool_option(std::string_view field, const Value& value, Options& o) {
  if (!value.is_bool()) return field_error(field, "expected true or false");
  o.*member = value.as_bool();
  return {};
}

template <Duration Options::*member>
Result<void> set_shutdown_period(std::string_view field, const Value& value, Options& o) {
  SKIFF_TRY(o.*member, parse_duration(field, value.as_string()));
  if (o.*member != 0s && o.*member < 1s) return field_error(field, "expected 0s, or at least 1s");
  return {};
}

template <EvictionThresholds Options::*member>
Result<void> set_thresholds(std::string_view field, const Value& value, Options& o) {
  EvictionThresholds& thresholds = o.*member;
  thresholds.clear();
  for (const auto& [signal, text] : value.members())
    thresholds[std::string(signal)] = text.as_string();
  SKIFF_CHECK(annotate(parse_thresholds(thresholds), field));
  return {};
}

Result<void> add_reserved(std::string_view field, const Value& value, Options& o) {
  for (const auto& [name, amount] : value.members()) {
    if (name != "cpu" && name != "memory" && name != "ephemeral-storage" && name != "pid")
      return field_error(field, "only cpu, memory, ephemeral-storage and pid can be reserved");
    const auto added = api::Quantity::parse(amount.as_string());
    if (!added || added->negative())
      return field_error(field, "invalid quantity: " + amount.as_string());
    std::string& sum = o.reserved[std::string(name)];
    const auto before = api::Quantity::parse(sum.empty() ? "0" : sum);
    sum = (*before + *added).to_string();
  }
  return {};
}

Result<void> set_image_verification(std::string_view field, const Value& value, Options& o) {
  if (value == Value("")) return {};
  const auto* name = std::ranges::find(kImageVerificationNames, value.as_string());
  if (name == std::end(kImageVerificationNames)) {
    return field_error(field,
                       "expected NeverVerify, NeverVerifyPreloadedImages, "
                       "NeverVerifyAllowlistedImages or AlwaysVerify");
  }
  o.image_verification = static_cast<ImageVerification>(name - std::begin(kImageVerificationNames));
  return {};
}

Result<void> set_image_allowlist(std::string_view field, const Value& value, Options& o) {
  if (!value.is_array()) return field_error(field, "expected a list of image names");
  o.image_allowlist.clear();
  for (const Value& item : value.items()) {
    std::string example = o.image_allowlist.emplace_back(item.as_string());
    if (example.ends_with("/*")) example.back() = 'x';
    if (const auto name = runtime::ImageReference::parse(example); !name || name->name() != example)
      return field_error(field, "expected a name without a tag, or PREFIX/*: " + item.as_string());
  }
  return {};
}

Result<void> set_unsafe_sysctls(std::string_view field, const Value& value, Options& o) {
  if (!value.is_array()) return field_error(field, "expected a list of names");
  o.unsafe_sysctls.clear();
  for (const Value& item : value.items()) {
    const std::string& name = o.unsafe_sysctls.emplace_back(sysctl_name(item.as_string()));
    bool namespaced = false;
    for (const char* prefix : {"kernel.shm", "kernel.msg", "kernel.sem", "fs.mqueue.", "net."})
      namespaced = namespaced || name.starts_with(prefix);
    if (!namespaced || name.find('*') < name.size() - 1)
      return field_error(field, "expected a network or IPC sysctl, or a PREFIX* of them: " + name);
  }
  return {};
}

using Setter = Result<void> (*)(std::string_view field, const Value& value, Options& o);

struct Field {
  std::string_view name;
  Setter set;
};

// The supported fields. They are looked up by name, so that all others can be reported.
constexpr Field kFields[] = {
    {"apiVersion", [](auto, const Value&, Options&) -> Result<void> { return {}; }},
    {"kind", [](auto, const Value&, Options&) -> Result<void> { return {}; }},
    {"maxPods",
     [](auto f, const Value& v, Options& o) -> Result<void> {
       SKIFF_TRY(o.max_pods, integer_in_range(f, v, 0, 100'000));
       if (o.max_pods == 0) o.max_pods = Options().max_pods;
       return {};
     }},
    {"clusterDNS",
     [](auto f, const Value& v, Options& o) -> Result<void> {
       if (!v.is_array()) return field_error(f, "expected a list of IP addresses");
       o.cluster_dns.clear();
       for (const Value& item : v.items()) {
         const auto address = netlink::IpAddress::parse(item.as_string());
         if (!address) return field_error(f, address.error().message);
         o.cluster_dns += (o.cluster_dns.empty() ? "" : ",") + item.as_string();
       }
       return {};
     }},
    {"clusterDomain",
     [](auto f, const Value& v, Options& o) -> Result<void> {
       const auto& domain = v.as_string();
       if (domain.empty() || domain.find_first_of(" \t\n") != std::string::npos) {
         return field_error(f, "expected a domain such as cluster.local");
       }
       o.cluster_domain = domain;
       return {};
     }},
    {"allowedUnsafeSysctls", set_unsafe_sysctls},
    {"podPidsLimit", set_integer_option<&Options::pod_pids_limit, -1, INT32_MAX>},
    {"seccompDefault", set_bool_option<&Options::seccomp_default>},
    {"containerLogMaxSize",
     [](auto f, const Value& v, Options& o) -> Result<void> {
       const auto size = api::Quantity::parse(v.as_string());
       if (!size || size->value() < 1) return field_error(f, "expected a size such as 10Mi");
       o.log_max_bytes = size->value();
       return {};
     }},
    {"containerLogMaxFiles", set_integer_option<&Options::log_max_files, 2, 1000>},
    {"imageGCHighThresholdPercent", set_integer_option<&Options::image_gc_high, 0, 100>},
    {"imageGCLowThresholdPercent", set_integer_option<&Options::image_gc_low, 0, 100>},
    {"imagePullCredentialsVerificationPolicy", set_image_verification},
    {"preloadedImagesVerificationAllowlist", set_image_allowlist},
    {"evictionHard", set_thresholds<&Options::eviction_hard>},
    {"evictionSoft", set_thresholds<&Options::eviction_soft>},
    {"evictionSoftGracePeriod",
     [](auto f, const Value& v, Options& o) -> Result<void> {
       for (const auto& [signal, text] : v.members()) {
         SKIFF_TRY(o.eviction_soft_grace[std::string(signal)], parse_duration(f, text.as_string()));
       }
       return {};
     }},
    {"evictionMaxPodGracePeriod",
     [](auto f, const Value& v, Options& o) -> Result<void> {
       SKIFF_TRY(const std::int64_t seconds, integer_in_range(f, v, 0, 86'400));
       o.eviction_max_grace = std::chrono::seconds(seconds);
       return {};
     }},
    {"skiff.io/capacity",  // written by skiff up --node-size
     [](auto f, const Value& v, Options& o) -> Result<void> {
       for (const auto& [name, amount] : v.members()) {
         const auto quantity = api::Quantity::parse(amount.as_string());
         if (!quantity || quantity->negative() || (name != "cpu" && name != "memory")) {
           return field_error(f, "expected quantities for cpu and memory");
         }
         o.capacity[std::string(name)] = quantity->to_string();
       }
       return {};
     }},
    {kSharedPathsField,
     [](auto f, const Value& v, Options& o) -> Result<void> {
       SKIFF_TRY(o.shared_paths, annotate(api::decode_record<SharedPaths>(v), f));
       return {};
     }},
    {"kubeReserved", add_reserved},
    {"systemReserved", add_reserved},
    {"shutdownGracePeriod", set_shutdown_period<&Options::shutdown_grace>},
    {"shutdownGracePeriodCriticalPods", set_shutdown_period<&Options::shutdown_grace_critical>},
    {"podLogsDir",
     [](auto f, const Value& v, Options& o) -> Result<void> {
       if (!v.as_string().starts_with('/') || v.as_string().ends_with('/')) {
         return field_error(f, "expected an absolute path without a trailing slash");
       }
       o.log_dir = v.as_string();
       return {};
     }},
    {"enableSystemLogHandler",
     [](auto f, const Value& v, Options& o) -> Result<void> {
       if (!v.is_bool()) return field_error(f, "expected true or false");
       if (!v.as_bool()) o.node_log_dir.clear();
       return {};
     }},
    {"enableSystemLogQuery", set_bool_option<&Options::node_log_query>},
    {"staticPodPath",
     [](auto, const Value& v, Options& o) -> Result<void> {
       o.static_pods = v.as_string();
       return {};
     }},
    {"providerID",
     [](auto f, const Value& v, Options& o) -> Result<void> {
       if (!v.is_string()) return field_error(f, "expected a string");
       o.provider_id = v.as_string();
       return {};
     }},
    {"registerWithTaints",
     [](auto, const Value& v, Options& o) -> Result<void> {
       for (const corev1::Taint taint : api::ListView<corev1::Taint>(v)) {
         o.node_taints.push_back(taint.key() + "=" + taint.value() + ":" + taint.effect().str());
       }
       return {};
     }},
};

Result<void> check(const Options& o) {
  if (o.image_gc_low > o.image_gc_high) {
    return field_error("imageGCLowThresholdPercent",
                       "must not be above imageGCHighThresholdPercent");
  }
  if (!o.image_allowlist.empty() && o.image_verification != ImageVerification::unless_allowlisted) {
    return field_error("preloadedImagesVerificationAllowlist",
                       "requires the policy NeverVerifyAllowlistedImages");
  }
  if (o.shutdown_grace_critical > o.shutdown_grace) {
    return field_error("shutdownGracePeriodCriticalPods", "must not be above shutdownGracePeriod");
  }
  for (const auto& [signal, text] : o.eviction_soft) {
    if (o.eviction_soft_grace.contains(signal) || text == "0%" || text == "100%") continue;
    return field_error("evictionSoft", "evictionSoftGracePeriod has no entry for " + signal);
  }
  return {};
}

}  // namespace

EvictionThresholds default_eviction_hard(std::int64_t memory_bytes) {
  const std::int64_t mebibytes = std::min<std::int64_t>(100, memory_bytes / 10 >> 20);
  EvictionThresholds out = Options().eviction_hard;
  out["memory.available"] = fmt::format("{}Mi", mebibytes);
  return out;
}

Result<std::vector<std::string>> read_configuration(std::string_view text, Options& options) {
  SKIFF_TRY(const Value document, api::parse_yaml(text));
  if (api::kubeletconfigv1::KubeletConfiguration(document).kind() != "KubeletConfiguration") {
    return bad_request("expected a document of the kind KubeletConfiguration");
  }
  std::vector<std::string> ignored;
  for (const auto& [key, value] : document.members()) {
    const std::string name(key);
    const auto* field =
        std::ranges::find_if(kFields, [&](const Field& f) { return f.name == name; });
    if (field == std::end(kFields)) {
      ignored.push_back(name);
    } else {
      SKIFF_CHECK(field->set(name, value, options));
    }
  }
  SKIFF_CHECK(check(options));
  return ignored;
}

}  // namespace skiff::kubelet
