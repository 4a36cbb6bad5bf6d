#include "remote/systemd_slices.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <filesystem>
#include <set>

#include "cri/files.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/program.hpp"

namespace skiff::runtime::remote {
namespace {

namespace fs = std::filesystem;

constexpr const char* kUnitDirectory = "/run/systemd/system/";
constexpr const char* kPropertyDirectory = "/run/systemd/system.control/";  // of set-property
// With the default dependencies, a shutdown would kill the pods before skiff has stopped them.
constexpr const char* kSliceUnit = R"([Unit]
Description=Pods of skiff
DefaultDependencies=no

[Slice]
CPUAccounting=yes
MemoryAccounting=yes
TasksAccounting=yes
)";

// The units from the node's slice down to that of `group`. A dash separates the levels of a name.
std::vector<std::string> slice_units(const std::string& root, const std::string& group) {
  std::vector<std::string> units;
  std::string name;
  for (std::string part : split_nonempty<std::string>(root + "/" + group, "/")) {
    std::ranges::replace(part, '-', '_');
    name += (name.empty() ? "" : "-") + part;
    units.push_back(name + ".slice");
  }
  return units;
}

Result<void> systemctl(std::vector<std::string> arguments) {
  const std::string context =
      "failed to run systemctl " + arguments.front() + " for the runtime's systemd cgroup driver";
  sys::Program program;
  program.argv = std::move(arguments);
  program.argv.insert(program.argv.begin(), "systemctl");
  const Result<sys::ProgramResult> result = sys::run_program(program);
  if (result && result->status == 0) return {};
  return unavailable(context + ": " + (result ? result->errors : result.error().message));
}

std::string limit_text(std::int64_t limit) {
  return limit < 0 ? "infinity" : fmt::to_string(limit);
}

// Whole percents, rounded up as runc does for containers, because cgroup v1 refuses a container
// whose quota is above its pod's. Zero without a limit.
std::int64_t quota_percent(const sys::CgroupLimits& limits) {
  const auto period = static_cast<std::int64_t>(limits.cpu_period_us);
  return limits.cpu_quota_us > 0 ? (limits.cpu_quota_us * 100 + period - 1) / period : 0;
}

class SystemdSlices final : public sys::Cgroups {
 public:
  SystemdSlices(std::string root, std::unique_ptr<sys::Cgroups> files)
      : root_(std::move(root)), files_(std::move(files)) {}

  Result<void> create(const std::string& group) override {
    if (!started_.contains(group)) {
      for (const std::string& unit : slice_units(root_, group)) {
        if (::access((kUnitDirectory + unit).c_str(), F_OK) != 0)
          SKIFF_CHECK(write_text(kUnitDirectory + unit, kSliceUnit));
      }
      SKIFF_CHECK(systemctl({"start", unit_of(group)}));
      started_.insert(group);
    }
    return files_->create(path_of(group));
  }

  // The files are written first, because systemd does not report what the kernel refuses.
  Result<void> set_limits(const std::string& group, const sys::CgroupLimits& wanted) override {
    sys::CgroupLimits limits = wanted;
    const std::int64_t percent = quota_percent(wanted);
    if (percent > 0)
      limits.cpu_quota_us = percent * static_cast<std::int64_t>(limits.cpu_period_us) / 100;
    SKIFF_CHECK(create(group));  // systemd disables the controllers it does not need
    SKIFF_CHECK(files_->set_limits(path_of(group), limits));
    std::vector<std::string> command{"set-property", "--runtime", unit_of(group)};
    if (limits.cpu_shares != 0 && layout().has("cpu")) {
      SKIFF_TRY(std::string weight, cpu_weight(group, limits.cpu_shares));
      command.push_back(std::move(weight));
    }
    if (limits.cpu_quota_us != 0)
      command.push_back(percent > 0 ? fmt::format("CPUQuota={}%", percent) : "CPUQuota=");
    if (limits.memory_bytes != 0) {
      command.push_back("MemoryMax=" + limit_text(limits.memory_bytes));
      command.push_back("MemorySwapMax=" + limit_text(limits.memory_bytes < 0 ? -1 : 0));
    }
    if (limits.pids != 0) command.push_back("TasksMax=" + limit_text(limits.pids));
    return command.size() > 3 ? systemctl(std::move(command)) : Result<void>();
  }

  Result<void> remove(const std::string& group) override {
    // Stopping the slice would kill its processes, which removing a cgroup does not.
    SKIFF_TRY(const auto remaining, processes(group));
    if (!remaining.empty()) return Error{Code::conflict, unit_of(group) + " still has processes"};
    SKIFF_CHECK(systemctl({"stop", unit_of(group)}));
    std::erase_if(started_, [&](const std::string& g) { return g.starts_with(group); });
    const std::string name = fs::path(unit_of(group)).stem();
    for (const char* directory : {kUnitDirectory, kPropertyDirectory}) {
      for (const std::string& entry : files::list_or_empty(directory)) {
        const bool is_own = entry.starts_with(name + ".") || entry.starts_with(name + "-kubepods");
        std::error_code ignored;  // /run is cleared at the next boot
        if (is_own && (entry.ends_with(".slice") || entry.ends_with(".slice.d")))
          fs::remove_all(directory + entry, ignored);
      }
    }
    return files_->remove(path_of(group));
  }

  const sys::CgroupLayout& layout() const noexcept override { return files_->layout(); }
  Result<void> set_devices(const std::string& group,
                           const std::vector<sys::DeviceRule>& rules) override {
    return files_->set_devices(path_of(group), rules);
  }
  sys::CgroupEntry entry(const std::string& group) const override {
    return files_->entry(path_of(group));
  }
  Result<sys::CgroupStats> stats(const std::string& group, sys::StatsDetail detail) const override {
    return files_->stats(path_of(group), detail);
  }
  Result<std::vector<pid_t>> processes(const std::string& group) const override {
    return files_->processes(path_of(group));
  }
  Result<void> kill(const std::string& group) override { return files_->kill(path_of(group)); }
  Result<std::vector<std::string>> children(const std::string& group) const override {
    return files_->children(path_of(group));
  }
  std::vector<std::pair<std::string, std::string>> directories(
      const std::string& group) const override {
    return files_->directories(path_of(group));
  }

 private:
  std::string unit_of(const std::string& group) const { return slice_units(root_, group).back(); }

  // Below the node's slice.
  std::string path_of(const std::string& group) const {
    std::vector<std::string> units = slice_units(root_, group);
    if (group.ends_with(".scope")) units.back() = fs::path(group).filename();  // a container
    units.erase(units.begin());
    return join(units, "/");
  }

  Result<std::string> cpu_weight(const std::string& group, std::uint64_t shares) const {
    if (!layout().unified()) return fmt::format("CPUShares={}", shares);
    SKIFF_TRY(const std::string weight,
              files::read(entry(group).unified_directory + "/cpu.weight"));
    return "CPUWeight=" + std::string(trim(weight));
  }

  std::string root_;
  std::unique_ptr<sys::Cgroups> files_;
  std::set<std::string> started_;
};

}  // namespace

std::string slice_path(const std::string& root, const std::string& group) {
  return "/" + join(slice_units(root, group), "/");
}

Result<std::unique_ptr<sys::Cgroups>> make_systemd_slices(const std::string& root) {
  SKIFF_TRY(auto files, sys::make_cgroups(sys::real_system(), slice_path(root, "")));
  return std::unique_ptr<sys::Cgroups>(std::make_unique<SystemdSlices>(root, std::move(files)));
}

}  // namespace skiff::runtime::remote
