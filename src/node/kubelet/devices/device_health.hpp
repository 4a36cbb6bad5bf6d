// Device health reported by DRA drivers (v1alpha1.DRAResourceHealth, KEP-4680), shown in container
// statuses.
#pragma once

#include <functional>
#include <map>
#include <string>

#include "skiff/lib/base/env.hpp"
#include "skiff/lib/base/task.hpp"

namespace skiff::kubelet {

class DeviceHealth {
 public:
  explicit DeviceHealth(Env env) : env_(env), tasks_(env.executor) {}

  // Called with a driver's name when the health of one of its devices changes.
  void on_change(std::function<void(const std::string&)> callback) {
    changed_ = std::move(callback);
  }

  // Watches the driver at this socket until forget(), retrying if it does not report.
  void watch(const std::string& driver, const std::string& socket);
  void forget(const std::string& socket) { watches_.erase(socket); }
  Task<void> stop() { return tasks_.cancel_and_join(); }
  // Forgets the reports whose time is over, which is a change. Call periodically.
  void expire();

  struct Health {
    std::string status = "Unknown";  // Healthy, Unhealthy
    std::string message;
    TimePoint until{};  // expiry time

    bool operator==(const Health& other) const {
      return status == other.status && message == other.message;
    }
  };
  // `device`: "pool/name".
  Health of(const std::string& driver, const std::string& device) const;

 private:
  Task<void> listen(std::string driver, std::string socket, std::uint64_t generation);
  void record_report(const std::string& driver, const std::string& report);

  Env env_;
  std::function<void(const std::string&)> changed_;
  std::map<std::string, std::uint64_t> watches_;                // socket -> latest watch generation
  std::map<std::string, std::map<std::string, Health>> known_;  // by driver, by device
  std::uint64_t generations_ = 0;
  TaskGroup tasks_;
};

}  // namespace skiff::kubelet
