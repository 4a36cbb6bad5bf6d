// `skiff migrate`: imports a k3s cluster (docs/migrating-from-k3s.md).
#include "skiff/features/migrate/feature.hpp"

#include <fcntl.h>
#include <sys/file.h>

#include <cstdio>
#include <filesystem>

#include "copies.hpp"
#include "import.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/process.hpp"

namespace skiff::migrate {
namespace {

constexpr const char* kUsage =
    "usage: skiff migrate [flags]      import this machine's k3s cluster\n\n"
    "Copies the objects, keys, local-path volumes, manifests and settings of a stopped k3s to a "
    "new\n"
    "data directory. Nothing of k3s is changed. Afterwards, run skiff install.\n";

void print_sections(const std::vector<Plan::Section>& sections) {
  for (const Plan::Section& section : sections) {
    print_out("{}:\n", section.heading);
    for (const std::string& line : section.lines) print_out("  {}\n", line);
    print_out("{}\n", section.lines.empty() ? "  none\n" : "");
  }
}

void print_report(const Plan& plan) {
  if (plan.has_cluster()) {
    print_out("Objects to import: {}\n", plan.objects.size());
    print_out("Kubernetes version: {} in k3s, {} in skiff\n",
              plan.k3s_release ? plan.k3s_release->text() : "unknown", api::release().text());
  }
  if (!plan.node_name.empty()) print_out("This node: {}\n", plan.node_name);
  print_out("\n");
  print_sections(plan.report);
}

Result<void> check_directories(const Request& request, const K3sDirectory& k3s) {
  std::error_code ec;
  const std::string real = std::filesystem::weakly_canonical(request.data_dir, ec).string();
  if ((real + "/").starts_with(k3s.path() + "/")) {
    return bad_request("--data-dir must be outside " + k3s.path());
  }
  if (request.node_only && !request.datastore.empty()) {
    return bad_request("--datastore needs the keys of a k3s server, and excludes --node-only");
  }
  return check_destination(request);
}

// Two commands would each take the other for a running k3s.
Result<UniqueFd> lock_source(const Request& request, const K3sDirectory& k3s) {
  UniqueFd lock(::open(k3s.path().c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (lock && ::flock(lock.get(), (request.dry_run ? LOCK_SH : LOCK_EX) | LOCK_NB) == 0)
    return lock;
  const int error = errno;
  if (error != EWOULDBLOCK) return errno_error(error, "failed to lock " + k3s.path());
  return Error{Code::conflict, "another skiff migrate is reading " + k3s.path()};
}

Result<void> finish_dry_run(const Request& request, const K3sDirectory& k3s, const Plan& plan) {
  SKIFF_TRY(const std::uint64_t needed, check_space(k3s, plan, request.data_dir));
  if (plan.has_cluster()) {
    const auto writes = preview_writes(k3s, plan);
    if (!writes) return annotate(writes.error(), "failed to run the controllers on a copy");
    print_sections(*writes);
  }
  print_out("The import needs {} of disk space. This was a dry run. Nothing was changed.\n",
            format_mebibytes(needed));
  return {};
}

Result<void> run_migration(Request request) {
  SKIFF_TRY(const K3sDirectory k3s, K3sDirectory::open(request.from));
  SKIFF_TRY(const UniqueFd lock, lock_source(request, k3s));
  request.node_only = request.node_only || !k3s.is_server();
  SKIFF_CHECK(check_directories(request, k3s));
  const std::string process_name = k3s.find_process_using();
  if (!process_name.empty() && !request.dry_run) {
    return Error{Code::conflict, "process " + process_name + " is using " + k3s.path() +
                                     "; stop k3s and its pods with k3s-killall.sh"};
  }
  SKIFF_TRY(Plan plan,
            make_plan(request, k3s, process_name.empty() ? Writer::stopped : Writer::running));
  print_report(plan);
  if (plan.unsupported > 0 && !request.skip_unsupported) {
    return invalid("some objects cannot be imported; set --skip-unsupported to leave them out");
  }
  daemon::raise_file_limit();
  if (request.dry_run) return finish_dry_run(request, k3s, plan);
  const bool has_settings = !plan.settings.values.empty();
  SKIFF_CHECK(
      cmdutil::run_task([&](Env env) { return import_plan(env, request, k3s, std::move(plan)); }));
  print_out("Imported into {}.\n", request.data_dir);
  if (has_settings) print_out("The settings are in {}.\n", settings_path(request));
  print_out("To start skiff, run: skiff install{}{}\n", k3s.is_server() ? "" : " --agent",
            request.node_only ? " -- --server URL --token TOKEN" : "");
  return {};
}

Result<int> migrate_main(cmdutil::CommandLine& line) {
  Request request;
  request.data_dir = cmdutil::default_data_dir();
  request.config = cmdutil::kInstalledConfig;
  line.add("dry-run", &request.dry_run, "", "only list what would differ; k3s may be running");
  line.add("from", &request.from, "DIR", "data directory of k3s (default /var/lib/rancher/k3s)");
  line.add("datastore", &request.datastore, "FILE",
           "etcd snapshot or SQLite database to import (default: server/db/state.db in --from)");
  line.add("encryption-config", &request.encryption_config, "FILE",
           "EncryptionConfiguration with the keys of encrypted objects (default: that of k3s)");
  line.add("node-name", &request.node_name, "NAME",
           "name of this machine's node (default: the name in k3s' kubelet certificate)");
  line.add("node-only", &request.node_only, "",
           "import only this node's name, volumes and image archives, before it joins the "
           "imported cluster; the default on an agent");
  line.add("skip-unsupported", &request.skip_unsupported, "",
           "leave out the objects that skiff cannot serve, instead of failing");
  line.add("data-dir", &request.data_dir, "DIR", "new data directory (default /var/lib/skiff)",
           'd');
  line.add("config", &request.config, "FILE",
           "configuration file; the settings go to FILE.d/10-k3s.yaml (default /etc/skiff.yaml)");
  SKIFF_CHECK(line.parse(kUsage));
  if (request.data_dir.empty() || request.config.empty()) return line.usage_error();
  request.data_dir = cmdutil::normal_path(request.data_dir);
  SKIFF_CHECK(run_migration(std::move(request)));
  return 0;
}

class MigrateFeature final : public Feature {
 public:
  Maturity maturity() const override { return Maturity::experimental; }

  std::vector<Command> commands() const override {
    return {
        {"migrate", migrate_main, Command::Section::nodes, "import this machine's k3s cluster"}};
  }
};

}  // namespace

std::unique_ptr<Feature> make_feature() { return std::make_unique<MigrateFeature>(); }

}  // namespace skiff::migrate
