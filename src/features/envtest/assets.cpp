#include "assets.hpp"

#include <unistd.h>

#include "borrowed_directory.hpp"
#include "skiff/api/emulation.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/cmdutil/stand_in.hpp"
#include "skiff/program/cmdutil/temp_directory.hpp"

namespace skiff::envtest {
namespace {

namespace fs = std::filesystem;

// Beside the links: the default of --emulated-version.
constexpr const char* kReleaseFile = "emulated-version";

constexpr const char* kEnvtestUsage =
    "usage: skiff envtest [FLAGS] [DIRECTORY] [-- COMMAND...]\n\n"
    "Lets tests that use controller-runtime's envtest start skiff instead of etcd and\n"
    "kube-apiserver: skiff envtest -- make test. Fails if skiff did not serve them.\n\n"
    "Without COMMAND, only creates the symlinks in DIRECTORY, by default in\n"
    "~/.cache/skiff/envtest, and prints its path for KUBEBUILDER_ASSETS.\n";

bool is_real_program(const fs::path& path) {
  std::error_code ec;
  return fs::is_regular_file(path, ec) && ::access(path.c_str(), X_OK) == 0 &&
         !cmdutil::may_be_own_executable(path) && fs::canonical(path, ec).filename() != "skiff";
}

// The first program of this name in PATH that is neither skiff nor in `assets`. Links are not
// resolved, because the shims of version managers depend on their name.
std::optional<fs::path> find_real_program(const char* name, const fs::path& assets) {
  for (const auto& entry : split_nonempty<std::string>(cmdutil::getenv_or_empty("PATH"), ":")) {
    std::error_code ec;
    const fs::path path = fs::absolute(entry, ec) / name;
    if (is_real_program(path) && !fs::equivalent(entry, assets, ec)) return path;
  }
  return std::nullopt;
}

fs::path default_assets_directory(const std::string& version) {
  return cmdutil::cache_directory() / (version.empty() ? "envtest" : "envtest-" + version);
}

// Makefiles and CI matrices write versions as setup-envtest takes them: 1.35.0, v1.35.0 or 1.35.x.
Result<api::Release> parse_assets_version(std::string_view text) {
  const Result<api::Release> release = api::release_of(text);
  return api::parse_release(release ? release->text() : std::string(text));
}

// DownloadBinaryAssets and setup-envtest keep each version in a folder like 1.35.0-linux-amd64.
Result<std::optional<api::Release>> release_in_name(const fs::path& directory) {
  const std::string name = fs::path(cmdutil::normal_path(directory)).filename();
  const std::size_t platform = name.find("-linux-");
  const Result<api::Release> named = api::release_of(name.substr(0, platform));
  if (platform == std::string::npos || !named) return std::optional<api::Release>();
  SKIFF_CHECK(annotate(api::parse_release(named->text()), name));
  return std::optional(*named);
}

enum class EtcdChoice : std::uint8_t { stand_in, real };

// A kubectl that was downloaded with the servers has their version, so it stays.
bool has_own_kubectl(const fs::path& directory) {
  std::error_code ec;
  return !fs::is_symlink(directory / "kubectl", ec) && is_real_program(directory / "kubectl");
}

Result<void> make_room_for_assets(const fs::path& directory, BorrowedDirectory& borrowed) {
  SKIFF_CHECK(borrowed.borrow());
  for (const char* name : {"etcd", kApiServerProgram, kReleaseFile})
    SKIFF_CHECK(borrowed.set_aside(name));
  return has_own_kubectl(directory) ? Result<void>() : borrowed.set_aside("kubectl");
}

// `version` is "" for the default.
Result<void> prepare_assets(const fs::path& directory, const std::string& version,
                            EtcdChoice etcd) {
  const fs::path self = cmdutil::own_executable();
  const auto etcd_program = etcd == EtcdChoice::real ? find_real_program("etcd", directory) : self;
  if (!etcd_program) return bad_request("--real-etcd: failed to find etcd in PATH");
  std::error_code ec;
  fs::create_directories(directory, ec);
  SKIFF_CHECK(cmdutil::replace_with_link(directory / "etcd", *etcd_program));
  SKIFF_CHECK(cmdutil::replace_with_link(directory / kApiServerProgram, self));
  if (!has_own_kubectl(directory)) {
    SKIFF_CHECK(cmdutil::replace_with_link(directory / "kubectl",
                                           find_real_program("kubectl", directory).value_or(self)));
  }
  const auto before = release_of_directory(directory / "etcd");
  if (before && *before == version) return {};
  return files::write_public((directory / kReleaseFile).string(), version + "\n");
}

Result<int> run_suite(const fs::path& assets, std::vector<std::string> command) {
  const cmdutil::StandIn stand_in{
      .program = kApiServerProgram,
      .remedy =
          "look for DownloadBinaryAssets, USE_EXISTING_CLUSTER or cached results of go test, and "
          "see docs/guides/ci.md",
      // The second is for setup-envtest, and the others for Makefiles that set the first.
      .variables = {{"KUBEBUILDER_ASSETS", assets},
                    {"ENVTEST_USE_ENV", "true"},
                    {"TEST_ASSET_KUBE_APISERVER", assets / kApiServerProgram},
                    {"TEST_ASSET_ETCD", assets / "etcd"}}};
  return cmdutil::run_with_stand_in(stand_in, std::move(command));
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
  auto& release = line.value<std::optional<api::Release>>(
      "emulated-version", {}, "VERSION", emulated_version_help(), parse_assets_version);
  const bool& real_etcd =
      line.value("real-etcd", false, "", "use the etcd in PATH, for tests that connect to etcd");
  const bool has_command = contains(line.args(), "--");
  std::vector<std::string> command = line.take_after_dashes();
  SKIFF_TRY(const auto rest, line.parse(kEnvtestUsage, {0, 1}));
  if (has_command && command.empty()) return bad_request("expected a command after --");
  if (!release && !rest.empty()) {
    SKIFF_TRY(release, release_in_name(rest.front()));
  }
  const std::string version = release ? release->text() : "";
  // A new path in the environment also keeps go test from replaying the results of an earlier run.
  std::optional<cmdutil::TempDirectory> temporary;
  if (has_command && rest.empty()) {
    SKIFF_TRY(auto created, cmdutil::TempDirectory::create("skiff-envtest"));
    temporary.emplace(std::move(created));
  }
  const fs::path directory = temporary      ? fs::path(temporary->path())
                             : rest.empty() ? default_assets_directory(version)
                                            : fs::absolute(rest.front());
  BorrowedDirectory borrowed(directory);
  if (has_command && !temporary) SKIFF_CHECK(make_room_for_assets(directory, borrowed));
  SKIFF_CHECK(
      prepare_assets(directory, version, real_etcd ? EtcdChoice::real : EtcdChoice::stand_in));
  if (has_command) return run_suite(directory, std::move(command));
  print_out("{}\n", directory.string());
  return 0;
}

}  // namespace skiff::envtest
