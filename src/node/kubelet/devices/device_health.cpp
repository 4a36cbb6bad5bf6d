#include "devices/device_health.hpp"

#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/shorten.hpp"
#include "skiff/lib/grpc/grpc.hpp"
#include "skiff/lib/grpc/message.hpp"

namespace skiff::kubelet {
namespace {

// v1alpha1.DeviceHealth
struct HealthReport {
  enum Status : std::uint8_t { unknown, healthy, unhealthy };
  std::string pool, device, message;
  Status status = unknown;
  std::int64_t timeout_seconds = 0;
  void proto_fields(grpc::Fields& f) {
    f.message(1)(1, pool)(2, device);
    f(2, status)(4, timeout_seconds)(5, message);
  }
};

constexpr Duration kRetryDelay = 5s;      // after a stream has ended
constexpr Duration kHealthTimeout = 30s;  // default lifetime of a health report
constexpr std::size_t kMaxMessageBytes = 1024;

}  // namespace

void DeviceHealth::watch(const std::string& driver, const std::string& socket) {
  const std::uint64_t generation = ++generations_;
  watches_[socket] = generation;
  tasks_.spawn("health of " + driver, listen(driver, socket, generation));
}

Task<void> DeviceHealth::listen(std::string driver, std::string socket, std::uint64_t generation) {
  const auto is_current = [&] {
    const auto it = watches_.find(socket);
    return it != watches_.end() && it->second == generation;
  };
  while (is_current()) {
    auto stream = co_await grpc::open_stream(env_, socket,
                                             "/v1alpha1.DRAResourceHealth/NodeWatchResources", "");
    while (stream && is_current()) {
      const auto report = co_await (*stream)->next();
      if (!report || !*report) break;
      if (is_current()) record_report(driver, **report);
    }
    if (known_.erase(driver) > 0 && changed_) changed_(driver);
    if (is_current()) co_await env_.clock->sleep_for(kRetryDelay);
  }
}

void DeviceHealth::record_report(const std::string& driver, const std::string& report) {
  const auto all = grpc::decode<grpc::ListOf<HealthReport>>(report);
  if (!all) {
    log::warn("kubelet", "ignoring a health report", {{"driver", driver}, {"error", all.error()}});
    return;
  }
  std::map<std::string, Health>& known = known_[driver];
  bool changed = false;
  for (const HealthReport& one : all->value) {
    Health health;
    if (one.status == HealthReport::healthy) health.status = "Healthy";
    if (one.status == HealthReport::unhealthy) health.status = "Unhealthy";
    health.message = shorten(one.message, kMaxMessageBytes);
    const std::int64_t seconds = one.timeout_seconds;
    constexpr std::int64_t kYear = 365 * 24 * 3600;
    health.until = env_.clock->now() +
                   (seconds > 0 ? std::chrono::seconds(std::min(seconds, kYear)) : kHealthTimeout);
    Health& before = known[one.pool + "/" + one.device];
    changed = changed || !(before == health);
    before = std::move(health);
  }
  if (changed && changed_) changed_(driver);
}

void DeviceHealth::expire() {
  for (auto& [driver, devices] : known_) {
    const auto is_stale = [this](const auto& d) { return d.second.until < env_.clock->now(); };
    if (std::erase_if(devices, is_stale) > 0 && changed_) changed_(driver);
  }
}

DeviceHealth::Health DeviceHealth::of(const std::string& driver, const std::string& device) const {
  const auto known = known_.find(driver);
  if (known == known_.end()) return {};
  const auto it = known->second.find(device);
  return it != known->second.end() ? it->second : Health{};
}

}  // namespace skiff::kubelet
