#include "assets.hpp"

#include <unistd.h>

#include <cstdlib>

#include "skiff/api/emulation.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::envtest {
namespace {

namespace fs = std::filesystem;

// Beside the links: the default of --emulated-version.
constexpr const char* kReleaseFile = "emulated-version";

Result<void> link_to(const fs::path& target, const fs::path& link) {
  std::error_code ec;
  if (fs::read_symlink(link, ec) == target) return {};
  // Other suites may be starting just now.
  const fs::path fresh = fmt::format("{}.new-{}", link.string(), ::getpid());
  fs::remove(fresh, ec);
  fs::create_symlink(target, fresh, ec);
  if (!ec) fs::rename(fresh, link, ec);
  if (ec) return errno_error(ec.value(), "failed to create " + link.string());
  return {};
}

}  // namespace

std::string emulated_version_help() {
  return "Kubernetes version, from " + api::kOldestRelease.text() + " to " +
         api::kNewestRelease.text() + " (default " + api::kDefaultRelease.text() + ")";
}

Result<std::string> release_of_directory(const fs::path& program) {
  const fs::path file = program.parent_path() / kReleaseFile;
  std::error_code ec;
  if (!program.has_parent_path() || !fs::exists(file, ec)) return std::string();
  SKIFF_TRY(const std::string text, files::read(file.string()));
  return std::string(trim(text));
}

Result<int> envtest_main(cmdutil::CommandLine& line) {
  const auto& release = line.value<std::optional<api::Release>>(
      "emulated-version", {}, "VERSION", emulated_version_help(), api::parse_release);
  const char* usage =
      "usage: export KUBEBUILDER_ASSETS=$(skiff envtest [FLAGS]) ENVTEST_USE_ENV=true\n\n"
      "Lets tests that use controller-runtime's envtest start skiff instead of etcd and\n"
      "kube-apiserver. Creates symlinks in DIRECTORY (skiff envtest DIRECTORY), by default in\n"
      "~/.cache/skiff/envtest. ENVTEST_USE_ENV makes setup-envtest, which Makefiles call, return\n"
      "that directory.\n";
  SKIFF_TRY(const auto rest, line.parse(usage, {0, 1}));
  const std::string version = release ? release->text() : "";
  fs::path directory;
  if (!rest.empty()) {
    directory = fs::absolute(rest.front());
  } else {
    const char* cache = std::getenv("XDG_CACHE_HOME");
    const char* home = std::getenv("HOME");
    directory = cache != nullptr && *cache != '\0'
                    ? fs::path(cache)
                    : fs::path(home != nullptr ? home : "/tmp") / ".cache";
    directory /= version.empty() ? "skiff/envtest" : "skiff/envtest-" + version;
  }
  std::error_code ec;
  fs::create_directories(directory, ec);
  const fs::path self = fs::read_symlink("/proc/self/exe", ec);
  for (const char* name : {"etcd", "kube-apiserver", "kubectl"}) {
    SKIFF_CHECK(link_to(self, directory / name));
  }
  if (const auto before = release_of_directory(directory / "etcd"); !before || *before != version) {
    SKIFF_CHECK(files::write_public((directory / kReleaseFile).string(), version + "\n"));
  }
  print_out("{}\n", directory.string());
  return 0;
}

}  // namespace skiff::envtest
