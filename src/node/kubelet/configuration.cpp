// Parses KubeletConfiguration files.
#include "common/api_types.hpp"
#include "common/duration_field.hpp"
#include "node/pressure.hpp"
#include "skiff/api/quantity.hpp"
#include "skiff/api/value.hpp"
#include "skiff/api/views/kubeletconfig.hpp"
#include "skiff/lib/linux/netlink.hpp"
#include "skiff/node/kubelet/kubelet.hpp"

namespace skiff::kubelet {
namespace {

using api::Value;

Error field_error(std::string_view field, const std::string& reason) {
  return {Code::bad_request, std::string(field) + ": " + reason};
}

Result<std::int64_t> integer_in_range(std::string_view field, const Value& value,
                                      std::int64_t minimum, std::int64_t maximum) {
  if (value.is_int() && value.as_int() >= minimum && value.as_int() <= maximum)
    return value.as_int();
  return field_error(field, fmt::format("expected a number from {} to {}", minimum, maximum));
}

// {"memory.available": "100Mi"} -> "memory.available<100Mi"
Result<std::string> thresholds(std::string_view field, const Value& value) {
  std::string out;
  for (const auto& [signal, quantity] : value.members()) {
    out += (out.empty() ? "" : ",") + std::string(signal) + "<" + quantity.as_string();
  }
  const auto parsed = parse_thresholds(out);
  return parsed ? Result<std::string>(out) : annotate(parsed.error(), field);
}

Result<void> add_reserved(std::string_view field, const Value& value, Options& o) {
  for (const auto& [name, amount] : value.members()) {
    const auto added = api::Quantity::parse(amount.as_string());
    if (!added || added->negative())
      return field_error(field, "invalid quantity: " + amount.as_string());
    std::string& sum = o.reserved[std::string(name)];
    const auto before = api::Quantity::parse(sum.empty() ? "0" : sum);
    sum = (*before + *added).to_string();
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
       const std::string& domain = v.as_string();
       if (domain.empty() || domain.find_first_of(" \t\n") != std::string::npos) {
         return field_error(f, "expected a domain such as cluster.local");
       }
       o.cluster_domain = domain;
       return {};
     }},
    {"podPidsLimit",
     [](auto f, const Value& v, Options& o) -> Result<void> {
       SKIFF_TRY(o.pod_pids_limit, integer_in_range(f, v, -1, INT32_MAX));
       return {};
     }},
    {"seccompDefault",
     [](auto f, const Value& v, Options& o) -> Result<void> {
       if (!v.is_bool()) return field_error(f, "expected true or false");
       o.seccomp_default = v.as_bool();
       return {};
     }},
    {"containerLogMaxSize",
     [](auto f, const Value& v, Options& o) -> Result<void> {
       const auto size = api::Quantity::parse(v.as_string());
       if (!size || size->value() < 1) return field_error(f, "expected a size such as 10Mi");
       o.log_max_bytes = size->value();
       return {};
     }},
    {"containerLogMaxFiles",
     [](auto f, const Value& v, Options& o) -> Result<void> {
       SKIFF_TRY(o.log_max_files, integer_in_range(f, v, 2, 1000));
       return {};
     }},
    {"imageGCHighThresholdPercent",
     [](auto f, const Value& v, Options& o) -> Result<void> {
       SKIFF_TRY(o.image_gc_high, integer_in_range(f, v, 0, 100));
       return {};
     }},
    {"imageGCLowThresholdPercent",
     [](auto f, const Value& v, Options& o) -> Result<void> {
       SKIFF_TRY(o.image_gc_low, integer_in_range(f, v, 0, 100));
       return {};
     }},
    {"evictionHard",
     [](auto f, const Value& v, Options& o) -> Result<void> {
       SKIFF_TRY(o.eviction_hard, thresholds(f, v));
       return {};
     }},
    {"evictionSoft",
     [](auto f, const Value& v, Options& o) -> Result<void> {
       SKIFF_TRY(o.eviction_soft, thresholds(f, v));
       return {};
     }},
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
    {"kubeReserved", add_reserved},
    {"systemReserved", add_reserved},
    {"shutdownGracePeriod",
     [](auto f, const Value& v, Options& o) -> Result<void> {
       SKIFF_TRY(o.shutdown_grace, parse_duration(f, v.as_string()));
       return {};
     }},
    {"shutdownGracePeriodCriticalPods",
     [](auto f, const Value& v, Options& o) -> Result<void> {
       SKIFF_TRY(o.shutdown_grace_critical, parse_duration(f, v.as_string()));
       return {};
     }},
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
    {"enableSystemLogQuery",
     [](auto f, const Value& v, Options& o) -> Result<void> {
       if (!v.is_bool()) return field_error(f, "expected true or false");
       o.node_log_query = v.as_bool();
       return {};
     }},
    {"staticPodPath",
     [](auto, const Value& v, Options& o) -> Result<void> {
       o.static_pods = v.as_string();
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
  if (o.shutdown_grace_critical > o.shutdown_grace) {
    return field_error("shutdownGracePeriodCriticalPods", "must not be above shutdownGracePeriod");
  }
  SKIFF_TRY(const auto soft, parse_thresholds(o.eviction_soft));
  for (const Threshold& t : soft) {
    if (o.eviction_soft_grace.contains(t.signal)) continue;
    return field_error("evictionSoft", "evictionSoftGracePeriod has no entry for " + t.signal);
  }
  return {};
}

}  // namespace

std::string default_eviction_hard(std::int64_t memory_bytes) {
  constexpr std::string_view kUpstream = "100Mi";
  const std::int64_t mebibytes = std::min<std::int64_t>(100, memory_bytes / 10 >> 20);
  std::string out = Options().eviction_hard;
  return out.replace(out.find(kUpstream), kUpstream.size(), fmt::format("{}Mi", mebibytes));
}

Result<std::vector<std::string>> read_configuration(std::string_view text, Options& options) {
  SKIFF_TRY(const Value document, api::parse_yaml(text));
  if (api::kubeletconfigv1::KubeletConfiguration(document).kind() != "KubeletConfiguration") {
    return Error{Code::bad_request, "expected a document of the kind KubeletConfiguration"};
  }
  std::vector<std::string> ignored;
  for (const auto& [key, value] : document.members()) {
    const std::string name(key);
    const auto* field = std::find_if(std::begin(kFields), std::end(kFields),
                                     [&](const Field& f) { return f.name == name; });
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
