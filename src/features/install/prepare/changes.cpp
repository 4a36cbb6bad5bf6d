#include "prepare/changes.hpp"

#include <shadow.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>

#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/netlink.hpp"
#include "skiff/lib/linux/program.hpp"
#include "skiff/program/cmdutil/paths.hpp"

namespace skiff::install {
namespace {

using PreparationKind = Preparation::Kind;

Result<std::string> run_host_tool(std::vector<std::string> argv, std::string input = "") {
  const std::string line = join(argv, " ");
  SKIFF_TRY(sys::ProgramResult result,
            sys::run_program({.argv = std::move(argv),
                              .environment = {"DEBIAN_FRONTEND=noninteractive", "LC_ALL=C"},
                              .input = std::move(input),
                              .timeout = 15min}));
  if (result.status == 0) return std::move(result.output);
  return unavailable(fmt::format("{} failed: {}", line, result.errors));
}

Result<std::string> apt_install(const std::string& package, const char* mode) {
  return run_host_tool(
      {"apt-get", "install", mode, "--no-install-recommends", "--no-remove", package});
}

// Returns them in the order in which they can be removed.
Result<std::string> packages_added_with(const std::string& package) {
  // A broken source of another vendor fails the update, but not the installation.
  const Result<std::string> updated = run_host_tool({"apt-get", "update", "-qq"});
  const Result<std::string> plan = apt_install(package, "--simulate");
  if (!plan) return updated ? plan : updated;
  std::vector<std::string> names;
  for (const std::string_view line : split(*plan, '\n')) {
    // An upgrade has the installed version in brackets as its third word.
    const auto words = split(line, ' ');
    if (words.size() > 2 && words[0] == "Inst" && words[2].starts_with('(')) {
      names.emplace(names.begin(), words[1]);
    }
  }
  return join(names, " ");
}

Result<void> remove_packages(std::string_view names, std::vector<std::string>& report) {
  for (const std::string& name : split_nonempty<std::string>(names, " ")) {
    if (!run_host_tool({"dpkg", "--status", name})) continue;
    if (!run_host_tool({"dpkg", "--purge", "--simulate", name})) {
      report.push_back("Kept the package " + name + ", which another package needs");
      continue;
    }
    SKIFF_CHECK(run_host_tool({"dpkg", "--purge", name}));
    report.push_back("Removed the package " + name);
  }
  return {};
}

// The lock that useradd and usermod take.
class AccountsLock {
 public:
  AccountsLock() : held_(::lckpwdf() == 0) {}
  AccountsLock(const AccountsLock&) = delete;
  AccountsLock& operator=(const AccountsLock&) = delete;
  ~AccountsLock() {
    if (held_) ::ulckpwdf();
  }

  Result<void> check() const {
    if (held_) return {};
    return Error{Code::conflict, "failed to lock /etc/.pwd.lock; try again"};
  }

 private:
  bool held_;
};

// Keeps the file's owner and mode, and a symbolic link to it.
Result<void> replace_content(const std::string& path, std::string_view text) {
  std::error_code ec;
  const std::string target = std::filesystem::canonical(path, ec);
  struct stat status {};
  if (::stat(path.c_str(), &status) != 0) return errno_error(errno, "failed to read " + path);
  files::AtomicFile file(target);
  SKIFF_CHECK(file.open(status.st_mode & ALLPERMS));
  if (::fchown(file.fd(), status.st_uid, status.st_gid) != 0) {
    return errno_error(errno, "failed to write " + path);
  }
  SKIFF_CHECK(file.write(text));
  SKIFF_CHECK(file.sync());
  return file.commit();
}

Result<void> add_id_range(const Preparation& change) {
  const AccountsLock lock;
  SKIFF_CHECK(lock.check());
  SKIFF_TRY(const std::string text, files::read(change.name));
  SKIFF_TRY(const std::uint32_t free, first_free_id(text, 0));
  if (parse_integer<std::uint32_t>(split(change.value, ':').at(1)) < free) {
    return Error{Code::conflict, "another program has just changed that file; try again"};
  }
  return replace_content(change.name, text + change.value);
}

Result<void> remove_id_range(const Preparation& change, std::vector<std::string>& report) {
  if (!cmdutil::path_exists(change.name)) return {};
  const AccountsLock lock;
  SKIFF_CHECK(lock.check());
  SKIFF_TRY(std::string text, files::read(change.name));
  const std::string line(trim(change.value));
  const std::size_t at = ("\n" + text).find("\n" + line + "\n");
  if (at == std::string::npos) return {};
  if (at + line.size() + 1 == text.size() && text.ends_with(change.value)) {
    text.resize(text.size() - change.value.size());  // with a line break that was added before it
  } else {
    text.erase(at, line.size() + 1);
  }
  SKIFF_CHECK(replace_content(change.name, text));
  report.push_back(fmt::format("Removed {} from {}", line, change.name));
  return {};
}

Result<void> remove_prepared_file(const Preparation& change, std::vector<std::string>& report) {
  const Result<std::string> text = files::read(change.name);
  if (!text) return text.error().code == Code::not_found ? Result<void>() : text.error();
  if (*text != change.value) {
    report.push_back("Kept " + change.name + ", which was changed later");
    return {};
  }
  if (change.kind == PreparationKind::profile) {
    // This fails if the profile is not loaded. Otherwise, the next boot unloads it.
    if (run_host_tool({"apparmor_parser", "--skip-cache", "--remove"}, change.value)) {
      report.push_back("Unloaded the AppArmor profile in " + change.name);
    }
  }
  if (::unlink(change.name.c_str()) != 0) {
    return errno_error(errno, "failed to remove " + change.name);
  }
  report.push_back("Removed " + change.name);
  return {};
}

std::string dotted(std::string sysctl) {
  std::ranges::replace(sysctl, '/', '.');
  return sysctl;
}

Result<void> restore_prepared_sysctl(const Preparation& change, std::vector<std::string>& report) {
  SKIFF_TRY(const std::string current, files::read("/proc/sys/" + change.name));
  if (trim(current) != change.value) return {};
  SKIFF_CHECK(netlink::write_sysctl(change.name, change.previous));
  report.push_back(fmt::format("Restored {} to {}", dotted(change.name), change.previous));
  return {};
}

}  // namespace

void Preparation::json_fields(api::JsonFields& f) {
  constexpr std::string_view kKinds[] = {"package",  "directory", "file",
                                         "id-range", "profile",   "sysctl"};
  f.required("kind", api::Named{kind, kKinds});
  f.required("name", name);
  f.omit_empty("value", value);
  f.omit_empty("previous", previous);
}

std::string describe(const Preparation& change) {
  switch (change.kind) {
    case PreparationKind::package:
      return fmt::format("Install the package {} with apt", change.name);
    case PreparationKind::directory:
      return "Create the directory " + change.name;
    case PreparationKind::file:
      if (change.value.empty()) return "Create " + change.name;
      return fmt::format("Write {} to {}", split(trim(change.value), '\n').back(), change.name);
    case PreparationKind::id_range:
      return fmt::format("Add the subordinate IDs {} to {}", trim(change.value), change.name);
    case PreparationKind::profile:
      // Its first line is a comment with its purpose.
      return fmt::format("Write and load the AppArmor profile {}: {}", change.name,
                         split(change.value, '\n').front().substr(2));
    case PreparationKind::sysctl:
      return fmt::format("Set {} from {} to {}, so that all users may listen on ports from {} on",
                         dotted(change.name), change.previous, change.value, change.value);
  }
  return "";
}

Result<void> complete(Preparation& change) {
  if (change.kind != PreparationKind::package) return {};
  SKIFF_TRY(change.value, packages_added_with(change.name));
  return {};
}

Result<void> make_change(const Preparation& change) {
  switch (change.kind) {
    case PreparationKind::package:
      SKIFF_CHECK(apt_install(change.name, "--yes"));
      return {};
    case PreparationKind::directory:
      if (::mkdir(change.name.c_str(), 0755) == 0 && ::chmod(change.name.c_str(), 0755) == 0) {
        return {};
      }
      return errno_error(errno, "failed to create " + change.name);
    case PreparationKind::file:
      return files::write_public(change.name, change.value);
    case PreparationKind::id_range:
      return add_id_range(change);
    case PreparationKind::profile:
      SKIFF_CHECK(files::write_public(change.name, change.value));
      SKIFF_CHECK(run_host_tool({"apparmor_parser", "--skip-cache", "--replace", change.name}));
      return {};
    case PreparationKind::sysctl:
      return netlink::write_sysctl(change.name, change.value);
  }
  return {};
}

Result<void> undo_change(const Preparation& change, std::vector<std::string>& report) {
  switch (change.kind) {
    case PreparationKind::package:
      return remove_packages(change.value, report);
    case PreparationKind::directory:
      if (::rmdir(change.name.c_str()) == 0) {
        report.push_back("Removed " + change.name);
      } else if (errno != ENOENT) {
        report.push_back("Kept " + change.name + ", which is in use");
      }
      return {};
    case PreparationKind::file:
    case PreparationKind::profile:
      return remove_prepared_file(change, report);
    case PreparationKind::id_range:
      return remove_id_range(change, report);
    case PreparationKind::sysctl:
      return restore_prepared_sysctl(change, report);
  }
  return {};
}

Result<std::uint32_t> first_free_id(std::string_view ranges, std::uint32_t count) {
  std::uint64_t first = 100'000;  // useradd's default
  for (const std::string_view line : split(ranges, '\n')) {
    const auto fields = split(trim(line), ':');
    if (fields.size() != 3) continue;
    const std::uint64_t start = parse_integer<std::uint32_t>(fields[1]).value_or(0);
    first = std::max(first, start + parse_integer<std::uint32_t>(fields[2]).value_or(0));
  }
  if (first + count > UINT32_MAX) return unavailable("no IDs are left above its ranges");
  return static_cast<std::uint32_t>(first);
}

}  // namespace skiff::install
