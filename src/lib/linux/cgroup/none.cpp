// A no-op implementation for processes that cannot create cgroups.
#include "skiff/lib/linux/cgroup.hpp"

namespace skiff::sys {
namespace {

class NoCgroups final : public Cgroups {
 public:
  const CgroupLayout& layout() const noexcept override { return layout_; }
  Result<void> create(const std::string&) override { return {}; }
  Result<void> set_limits(const std::string&, const CgroupLimits&) override { return {}; }
  Result<void> set_devices(const std::string&, const std::vector<DeviceRule>&) override {
    return {};
  }
  CgroupEntry entry(const std::string&) const override { return {}; }
  Result<CgroupStats> stats(const std::string&, StatsDetail) const override {
    return Error{Code::unavailable, "failed to read resource usage: cgroups are unavailable"};
  }
  Result<std::vector<pid_t>> processes(const std::string&) const override {
    return std::vector<pid_t>();
  }
  Result<void> kill(const std::string&) override { return {}; }
  Result<void> remove(const std::string&) override { return {}; }
  Result<std::vector<std::string>> children(const std::string&) const override {
    return std::vector<std::string>();
  }
  std::vector<std::pair<std::string, std::string>> directories(const std::string&) const override {
    return {};
  }

 private:
  CgroupLayout layout_;
};

}  // namespace

std::unique_ptr<Cgroups> make_no_cgroups() { return std::make_unique<NoCgroups>(); }

}  // namespace skiff::sys
