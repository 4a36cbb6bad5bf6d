#include "prepare/plan.hpp"

#include <algorithm>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/fnv.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/paths.hpp"

namespace skiff::install {
namespace {

using cmdutil::path_exists;

constexpr std::uint32_t kIdsPerUser = 65'536;
constexpr const char* kProfileText = R"(# it lets {path} create user namespaces
# Written by `skiff prepare`, and removed by `skiff prepare --undo`. It does not confine skiff.
abi <abi/4.0>,
include <tunables/global>

profile {name} "{path}" flags=(unconfined) {{
  userns,
}}
)";

bool has_id_range(std::string_view ranges, const cmdutil::LocalUser& user) {
  return std::ranges::any_of(split(ranges, '\n'), [&](std::string_view line) {
    const std::string_view owner = next_token(line, ':');
    return owner == user.name || owner == fmt::to_string(user.uid);
  });
}

void plan_id_range(const std::string& path, const cmdutil::LocalUser& user, PreparationPlan& plan) {
  const std::string ranges = files::read_or_empty(path);
  if (has_id_range(ranges, user)) return;
  // The kernel refuses a mapping that has the user's own ID twice.
  const std::string taken = fmt::format("{}\n:{}:1\n:{}:1", ranges, user.uid, user.gid);
  Result<std::uint32_t> first = first_free_id(ranges, kIdsPerUser);
  const auto holds = [&](std::uint32_t id) { return id >= *first && id - *first < kIdsPerUser; };
  if (first && (holds(user.uid) || holds(user.gid))) first = first_free_id(taken, kIdsPerUser);
  if (!first) {
    plan.obstacles.push_back(fmt::format("add a range for {} to {} yourself: {}", user.name, path,
                                         first.error().message));
    return;
  }
  if (!path_exists(path)) plan.changes.push_back({Preparation::Kind::file, path});
  const char* line_break = ranges.empty() || ranges.ends_with('\n') ? "" : "\n";
  plan.changes.push_back({Preparation::Kind::id_range, path,
                          fmt::format("{}{}:{}:{}\n", line_break, user.name, *first, kIdsPerUser)});
}

void plan_id_mappers(PreparationPlan& plan) {
  if (path_exists("/usr/bin/newuidmap") && path_exists("/usr/bin/newgidmap")) return;
  if (path_exists("/usr/bin/apt-get")) {
    plan.changes.push_back({Preparation::Kind::package, "uidmap"});
  } else {
    plan.obstacles.emplace_back(
        "install newuidmap and newgidmap: they are in shadow-utils on Fedora, and in "
        "shadow-subids on Alpine");
  }
}

// A file that exists is the administrator's, or that of an earlier run.
void plan_profile(const std::string& name, const std::string& path, PreparationPlan& plan) {
  const std::string file = "/etc/apparmor.d/" + name;
  if (path_exists(file)) return;
  plan.changes.push_back(
      {Preparation::Kind::profile, file,
       fmt::format(fmt::runtime(kProfileText), fmt::arg("name", name), fmt::arg("path", path))});
}

bool is_literal_for_apparmor(std::string_view path) {
  return path.starts_with('/') && std::ranges::none_of(path, [](unsigned char c) {
           return c < ' ' || std::string_view("\"\\*?[]{}^").contains(static_cast<char>(c));
         });
}

void plan_user_namespaces(const std::string& program, PreparationPlan& plan) {
  for (const auto& [name, allowing] : {std::pair("kernel/unprivileged_userns_clone", "1"),
                                       std::pair("user/max_user_namespaces", "10000")}) {
    if (trim(files::read_or_empty(std::string("/proc/sys/") + name)) != "0") continue;
    plan.obstacles.push_back(fmt::format(
        "user namespaces are disabled, and this cannot be lifted for skiff alone; to enable them "
        "for all programs, set the sysctl {}={} in /etc/sysctl.d",
        name, allowing));
  }
  // Its value does not matter: a 0 may last only until the next boot.
  if (!path_exists("/proc/sys/kernel/apparmor_restrict_unprivileged_userns") ||
      !path_exists("/etc/apparmor.d/abi/4.0") ||
      !files::read_or_empty("/sys/module/apparmor/parameters/enabled").starts_with('Y')) {
    return;
  }
  plan_profile("skiff", "/usr/{,local/}bin/skiff", plan);
  if (program == "/usr/bin/skiff" || program == "/usr/local/bin/skiff") return;
  if (is_literal_for_apparmor(program)) {
    plan_profile(fmt::format("skiff-at-{:016x}", fnv1a_64(program)), program, plan);
  } else {
    plan.obstacles.emplace_back(
        "copy skiff to /usr/local/bin: its path has characters that AppArmor reads as a pattern");
  }
}

void plan_low_ports(PreparationPlan& plan) {
  constexpr const char* kSysctl = "net/ipv4/ip_unprivileged_port_start";
  // Its name sorts first, so that the administrator's files override it.
  constexpr const char* kFile = "/etc/sysctl.d/00-skiff.conf";
  if (!path_exists("/etc/sysctl.d")) {
    plan.changes.push_back({Preparation::Kind::directory, "/etc/sysctl.d"});
  }
  if (!path_exists(kFile)) {
    plan.changes.push_back(
        {Preparation::Kind::file, kFile,
         "# Written by `skiff prepare --ports`.\nnet.ipv4.ip_unprivileged_port_start = 80\n"});
  }
  const std::string current(trim(files::read_or_empty(std::string("/proc/sys/") + kSysctl)));
  if (parse_integer<int>(current).value_or(0) > 80) {
    plan.changes.push_back({Preparation::Kind::sysctl, kSysctl, "80", current});
  }
}

}  // namespace

PreparationPlan plan_preparation(const PreparationGoal& goal) {
  PreparationPlan plan;
  plan_user_namespaces(goal.program, plan);
  if (goal.user) {
    for (const char* path : {"/etc/subuid", "/etc/subgid"}) plan_id_range(path, *goal.user, plan);
  } else {
    plan.obstacles.emplace_back(
        "for subordinate IDs, run this command with sudo from the account that will use skiff");
  }
  if (goal.low_ports) plan_low_ports(plan);
  plan_id_mappers(plan);  // last, because only this needs the network
  return plan;
}

}  // namespace skiff::install
