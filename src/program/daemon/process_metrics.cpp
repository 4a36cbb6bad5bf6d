#include "skiff/program/daemon/process_metrics.hpp"

#include <sys/resource.h>
#include <unistd.h>

#include <sstream>

#include "skiff/api/gate_metrics.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/daemon/version.hpp"

namespace skiff::daemon {
namespace {

// Values from /proc/self/stat (proc(5)).
struct Stat {
  double cpu_seconds = 0;
  double start_seconds_after_boot = 0;
  double virtual_bytes = 0;
  double resident_bytes = 0;
};

Stat read_stat() {
  const std::string text = files::read_or_empty("/proc/self/stat");
  std::istringstream fields(text.substr(std::min(text.rfind(')') + 1, text.size())));
  std::vector<double> values;
  std::string state;
  fields >> state;
  for (double value = 0; fields >> value;) values.push_back(value);
  constexpr std::size_t kUser = 10;  // the 14th field
  constexpr std::size_t kSystem = 11;
  constexpr std::size_t kStart = 18;
  constexpr std::size_t kVirtual = 19;
  constexpr std::size_t kResident = 20;
  if (values.size() <= kResident) return {};
  const auto ticks = static_cast<double>(::sysconf(_SC_CLK_TCK));
  return {(values[kUser] + values[kSystem]) / ticks, values[kStart] / ticks, values[kVirtual],
          values[kResident] * static_cast<double>(::sysconf(_SC_PAGESIZE))};
}

double boot_time() {
  const std::string text = files::read_or_empty("/proc/stat");
  for (const std::string_view line : split(text, '\n')) {
    if (line.starts_with("btime "))
      return static_cast<double>(parse_integer(line.substr(6)).value_or(0));
  }
  return 0;
}

double start_seconds() { return boot_time() + read_stat().start_seconds_after_boot; }

}  // namespace

WallTime process_start_time() {
  return WallTime(std::chrono::seconds(static_cast<std::int64_t>(start_seconds())));
}

void publish_process_metrics(metrics::Registry& registry) {
  const std::string version = kubernetes_version();
  registry
      .gauge("kubernetes_build_info", "Constant 1, labeled with the Kubernetes version.",
             {"git_version"}, {version})
      .set(1);
  api::publish_gate_metrics(registry);
  registry
      .gauge("process_start_time_seconds", "Process start time in seconds since the Unix epoch.")
      .set(start_seconds());
  rlimit limit{};
  ::getrlimit(RLIMIT_NOFILE, &limit);
  registry.gauge("process_max_fds", "Limit on open file descriptors.")
      .set(static_cast<double>(limit.rlim_cur));
  metrics::Counter* cpu =
      &registry.counter("process_cpu_seconds_total", "CPU time used, in seconds.");
  metrics::Gauge* resident =
      &registry.gauge("process_resident_memory_bytes", "Resident memory in bytes.");
  metrics::Gauge* mapped =
      &registry.gauge("process_virtual_memory_bytes", "Virtual memory in bytes.");
  metrics::Gauge* files = &registry.gauge("process_open_fds", "Open file descriptors.");
  registry.on_render([=] {
    const Stat now = read_stat();
    cpu->add(now.cpu_seconds - cpu->value());
    resident->set(now.resident_bytes);
    mapped->set(now.virtual_bytes);
    files->set(static_cast<double>(files::list_or_empty("/proc/self/fd").size()));
  });
}

}  // namespace skiff::daemon
