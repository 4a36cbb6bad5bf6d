#include "spec/users.hpp"

#include "image/layer_stack.hpp"
#include "passwd.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/node/runtime/images.hpp"

namespace skiff::runtime {
namespace {

// Calls `visit(name, gid, members)` for each group.
template <class Visit>
void for_each_group(std::string_view text, Visit visit) {
  for (auto line : split(text, '\n')) {
    line = trim(line);
    auto f = split(line, ':');
    if (f.size() < 3 || line.starts_with('#')) continue;
    if (auto gid = parse_id(f[2])) visit(f[0], *gid, f.size() > 3 ? f[3] : std::string_view());
  }
}

Result<std::int64_t> group_id(std::string_view name, std::string_view text) {
  std::optional<std::int64_t> found = parse_id(name);
  for_each_group(text, [&](std::string_view group, std::int64_t gid, std::string_view) {
    if (group == name && !found) found = gid;
  });
  if (found) return *found;
  return Error{Code::invalid,
               "unable to find group " + std::string(name) + ": no matching entries in group file"};
}

constexpr std::int64_t max_id = 0xfffffffe;

Result<void> check_range(const UserIds& ids) {
  if (ids.uid < 0 || ids.uid > max_id || ids.gid < 0 || ids.gid > max_id) {
    return Error{Code::invalid, "uids and gids must be in range 0-4294967294"};
  }
  for (auto g : ids.groups) {
    if (g < 0 || g > max_id) {
      return Error{Code::invalid, "supplemental groups must be in range 0-4294967294"};
    }
  }
  return {};
}

}  // namespace

std::string read_image_file(const std::vector<std::string>& lower_dirs, const std::string& path) {
  const auto file = resolve_in_layers(lower_dirs, path);
  if (!file || file->type != S_IFREG) return {};
  std::string text;
  if (sys::real_system().read_file(file->sources.front().c_str(), text) < 0) return {};
  return text;
}

std::optional<std::int64_t> image_uid(std::string_view image_user) {
  const std::string_view user = image_user.substr(0, image_user.find(':'));
  if (user.empty()) return 0;
  return parse_id(user);
}

Result<UserIds> resolve_user(const SecurityContext& security, std::string_view image_user,
                             std::string_view passwd, std::string_view group) {
  UserIds ids;
  const std::string_view spec = security.run_as_user ? std::string_view() : image_user;
  auto colon = spec.find(':');
  std::string_view user = spec.substr(0, colon);
  std::string_view named_group = colon == std::string_view::npos ? "" : spec.substr(colon + 1);
  std::optional<PasswdEntry> entry;
  if (security.run_as_user) {
    ids.uid = *security.run_as_user;
  } else if (const auto uid = image_uid(spec)) {
    ids.uid = *uid;
  } else {
    entry = find_passwd(passwd, [&](const PasswdEntry& e) { return e.name == user; });
    if (!entry) {
      return Error{Code::invalid, "unable to find user " + std::string(user) +
                                      ": no matching entries in passwd file"};
    }
    ids.uid = entry->uid;
  }
  ids.home = home_directory(passwd, ids.uid);
  if (!entry) entry = find_passwd(passwd, [&](const PasswdEntry& e) { return e.uid == ids.uid; });
  if (entry) ids.gid = entry->gid;
  if (!named_group.empty()) {
    SKIFF_TRY(ids.gid, group_id(named_group, group));
  }
  if (security.run_as_group) ids.gid = *security.run_as_group;
  ids.groups = security.supplemental_groups;
  ids.groups.push_back(ids.gid);
  if (entry && !security.strict_supplemental_groups) {
    for_each_group(group, [&](std::string_view name, std::int64_t gid, std::string_view members) {
      if (name == entry->name) return;  // as in containerd: another primary group replaces it
      auto names = split(members, ',');
      if (std::find(names.begin(), names.end(), entry->name) != names.end()) {
        ids.groups.push_back(gid);
      }
    });
    // The runtime and the pod's status keep them for each container.
    constexpr std::size_t kMaxImageGroups = 512;
    if (ids.groups.size() > security.supplemental_groups.size() + 1 + kMaxImageGroups)
      return invalid(fmt::format("the image's user is in more than {} groups", kMaxImageGroups));
  }
  std::sort(ids.groups.begin(), ids.groups.end());
  ids.groups.erase(std::unique(ids.groups.begin(), ids.groups.end()), ids.groups.end());
  SKIFF_CHECK(check_range(ids));
  return ids;
}

}  // namespace skiff::runtime
