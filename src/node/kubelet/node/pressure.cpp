#include "node/pressure.hpp"

#include <fcntl.h>
#include <fmt/format.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <tuple>

#include "skiff/api/quantity.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "spec/resources.hpp"

namespace skiff::kubelet {
namespace {

// From Linux 6.12 on, an ext4 file system that has stopped writing after an error is not flagged as
// read-only. Opening a file that exists shows it, and neither writes nor waits for the journal.
bool refuses_writes(const std::string& directory) {
  constexpr int kFlags = O_WRONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC;
  const std::string path = directory + "/write-check";
  int fd = ::open(path.c_str(), kFlags);
  if (fd < 0 && errno == ENOENT) fd = ::open(path.c_str(), kFlags | O_CREAT, 0600);
  const UniqueFd file(fd);
  return !file && (errno == EROFS || errno == EIO);
}

struct Observation {
  std::uint64_t available = 0;
  std::uint64_t capacity = 0;
  std::optional<std::uint64_t> device = {};
};

struct SignalDefinition {
  std::string_view name;
  const char* condition;
  const char* resource;
  Observation (*read)(const Signals&);
};

Observation memory(const Signals& s) { return {s.node.memory_available, s.node.memory_total}; }
Observation pods_memory(const Signals& s) {
  return {s.pods_memory_limit - std::min(s.pods_memory_limit, s.pods_memory_used),
          s.pods_memory_limit};
}
template <DiskUsage Signals::*disk>
Observation bytes(const Signals& s) {
  return {(s.*disk).available, (s.*disk).capacity, (s.*disk).device};
}
template <DiskUsage Signals::*disk>
Observation inodes(const Signals& s) {
  return {(s.*disk).inodes_free, (s.*disk).inodes, (s.*disk).device};
}
Observation pids(const Signals& s) {
  return {s.node.max_processes - std::min(s.node.max_processes, s.node.processes),
          s.node.max_processes};
}

constexpr SignalDefinition kSignals[] = {
    {"memory.available", "MemoryPressure", "memory", memory},
    {"allocatableMemory.available", "MemoryPressure", "memory", pods_memory},
    {"nodefs.available", "DiskPressure", "ephemeral-storage", bytes<&Signals::disk>},
    {"nodefs.inodesFree", "DiskPressure", "inodes", inodes<&Signals::disk>},
    {"imagefs.available", "DiskPressure", "ephemeral-storage", bytes<&Signals::image_disk>},
    {"imagefs.inodesFree", "DiskPressure", "inodes", inodes<&Signals::image_disk>},
    {"pid.available", "PIDPressure", "pids", pids},
};

const SignalDefinition* find_signal(std::string_view name) {
  const auto* it =
      std::ranges::find_if(kSignals, [&](const SignalDefinition& s) { return s.name == name; });
  return it == std::end(kSignals) ? nullptr : it;
}

Result<Threshold> parse_threshold(const std::string& signal, const std::string& text) {
  const auto parse_error = [&](const char* reason) {
    return bad_request(fmt::format("eviction threshold \"{}<{}\": {}", signal, text, reason));
  };
  Threshold t{signal, text};
  if (find_signal(t.signal) == nullptr) return parse_error("unknown signal");
  if (t.text.ends_with('%')) {
    float percent = 0;  // upstream's precision, which shows in a Node's allocatable
    const char* end = t.text.data() + t.text.size() - 1;
    const auto [at, error] = std::from_chars(t.text.data(), end, percent);
    if (error != std::errc() || at != end || !(percent >= 0 && percent <= 100)) {
      return parse_error("the percentage must be between 0 and 100");
    }
    t.fraction = percent == 100 ? 0 : percent / 100;
    return t;
  }
  const auto quantity = api::Quantity::parse(t.text);
  if (!quantity || quantity->negative()) return parse_error("not a quantity");
  t.quantity = static_cast<std::uint64_t>(quantity->value());
  return t;
}

}  // namespace

std::string binary_quantity(std::uint64_t amount) {
  return api::Quantity::of(static_cast<std::int64_t>(amount), api::Quantity::Format::binary_si)
      .to_string();
}

std::uint64_t Threshold::minimum(std::uint64_t capacity) const {
  return quantity + static_cast<std::uint64_t>(fraction * static_cast<double>(capacity));
}

Task<Signals> measure_signals(Env env, const Options* options, runtime::Runtime* runtime) {
  co_return co_await env.blocking->run([options, of_cri = runtime->info().image_directory] {
    DiskUsage root = read_disk_usage(options->root_dir);
    root.read_only = root.read_only || refuses_writes(options->root_dir);
    const auto disk_of = [&root](const std::string& directory) {
      const DiskUsage disk = read_disk_usage(directory);
      return disk.capacity == 0 || disk.device == root.device ? root : disk;
    };
    return Signals{read_node_usage(), root, disk_of(of_cri.empty() ? options->image_dir : of_cri),
                   disk_of(of_cri.empty() ? options->layer_dir : of_cri),
                   disk_of(options->log_dir)};
  });
}

Result<std::vector<Threshold>> parse_thresholds(const EvictionThresholds& configured) {
  std::vector<Threshold> out;
  for (const auto& [signal, text] : configured) {
    SKIFF_TRY(Threshold t, parse_threshold(signal, text));
    out.push_back(std::move(t));
  }
  return out;
}

std::vector<ThresholdBreach> thresholds_met(const std::vector<Threshold>& thresholds,
                                            const Signals& signals) {
  std::vector<ThresholdBreach> out;
  for (const Threshold& t : thresholds) {
    const SignalDefinition* signal = find_signal(t.signal);
    const Observation observed = signal->read(signals);
    const std::uint64_t minimum = t.minimum(observed.capacity);
    // Skip file systems that report no capacity.
    if (observed.capacity == 0 || observed.available >= minimum) continue;
    out.push_back({signal->condition, signal->resource,
                   t.quantity > 0 ? t.text : binary_quantity(minimum),
                   binary_quantity(observed.available), t.signal, observed.device,
                   observed.capacity, observed.available, minimum - observed.available});
  }
  return out;
}

std::size_t choose_pod_to_evict(const std::vector<Candidate>& candidates,
                                const std::string& resource) {
  const auto rank = [&](const Candidate& c) {
    const std::int64_t unused =
        requests_of(*c.pod).of(resource) - static_cast<std::int64_t>(c.usage);
    return std::tuple(resource != "pids" && unused >= 0, c.pod->spec().priority(), unused);
  };
  return static_cast<std::size_t>(std::ranges::min_element(candidates, {}, rank) -
                                  candidates.begin());
}

// The pods must hold enough to end the pressure, or more than is left. A file that grows slowly
// passes the threshold by only a little at first, so they must also hold 1% of the disk.
std::optional<std::uint64_t> usage_worth_evicting(const std::vector<Candidate>& candidates,
                                                  const ThresholdBreach& breach) {
  std::uint64_t total = 0;
  for (const Candidate& candidate : candidates) total += candidate.usage;
  if (total == 0 || total < breach.capacity / 100 || total < std::min(breach.missing, breach.left))
    return std::nullopt;
  return total / candidates.size();
}

std::string pressure_eviction_message(const ThresholdBreach& breach, const Candidate& evicted) {
  std::string out =
      fmt::format("The node was low on resource: {}. Threshold quantity: {}, available: {}. ",
                  breach.resource, breach.threshold, breach.available);
  const auto request_in = [&](corev1::ResourceRequirements resources) {
    const auto request = api::Quantity::parse(resources.requests()[breach.resource].as_string());
    return request ? *request : api::Quantity();
  };
  const auto add = [&](const std::string& subject, std::uint64_t usage, api::Quantity request) {
    out += fmt::format("{} was using {}, request is {}, has larger consumption of {}. ", subject,
                       binary_quantity(usage), request.to_string(), breach.resource);
  };
  const corev1::Pod pod = *evicted.pod;
  if (pod.spec().resources().requests().contains(breach.resource)) {
    add("Pod " + pod.name(), evicted.usage, request_in(pod.spec().resources()));
  }
  const api::ContainersByName containers(pod.spec());
  for (const auto& [name, usage] : evicted.containers) {
    if (is_ephemeral(pod, containers[name])) continue;
    const api::Quantity request = request_in(containers[name].resources());
    if (std::cmp_greater(usage, request.value())) add("Container " + name, usage, request);
  }
  return out;
}

}  // namespace skiff::kubelet
