// `skiff migrate`: imports a k3s cluster (docs/migrating-from-k3s.md).
#include "skiff/migrate/feature.hpp"

#include <cstdio>
#include <filesystem>

#include "copies.hpp"
#include "import.hpp"
#include "skiff/cli/connection.hpp"
#include "skiff/cli/flags.hpp"
#include "skiff/cli/paths.hpp"
#include "skiff/process/process.hpp"

namespace skiff::migrate {
namespace {

constexpr const char* kUsage =
    "usage: skiff migrate [flags]      import this machine's k3s cluster\n\n"
    "Copies the objects, keys, local-path volumes, manifests and settings of a stopped k3s to a "
    "new\n"
    "data directory. Nothing of k3s is changed. Afterwards, run skiff install.\n\n"
    "Flags:\n";

void print_report(const Plan& plan) {
  if (plan.has_cluster()) std::printf("Objects to import: %zu\n", plan.objects.size());
  if (plan.has_cluster()) {
    std::printf("Kubernetes version: %s in k3s, %s in skiff\n",
                plan.k3s_release ? plan.k3s_release->text().c_str() : "unknown",
                api::release().text().c_str());
  }
  if (!plan.node_name.empty()) std::printf("This node: %s\n", plan.node_name.c_str());
  for (const Plan::Section& section : plan.report) {
    std::printf("\n%s:\n", section.heading.c_str());
    for (const std::string& line : section.lines) std::printf("  %s\n", line.c_str());
  }
  std::printf("\n");
  std::fflush(stdout);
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

Task<Result<void>> run_migration(Env env, Request request) {
  SKIFF_CO_TRY(K3sDirectory k3s, K3sDirectory::open(request.from));
  request.node_only = request.node_only || !k3s.is_server();
  SKIFF_CO_CHECK(check_directories(request, k3s));
  const std::string process_name = k3s.find_process_using();
  if (!process_name.empty() && !request.dry_run) {
    co_return Error{Code::conflict, "process " + process_name + " is using " + k3s.path() +
                                        "; stop k3s and its pods with k3s-killall.sh"};
  }
  SKIFF_CO_TRY(Plan plan,
               make_plan(request, k3s, process_name.empty() ? Writer::stopped : Writer::running));
  print_report(plan);
  if (plan.unsupported > 0 && !request.skip_unsupported) {
    co_return invalid("some objects cannot be imported; set --skip-unsupported to leave them out");
  }
  process::raise_file_limit();
  if (request.dry_run) {
    SKIFF_CO_TRY(const std::uint64_t needed, check_space(k3s, plan, request.data_dir));
    std::printf("The import needs %s of disk space. This was a dry run. Nothing was changed.\n",
                format_mebibytes(needed).c_str());
    co_return Result<void>();
  }
  const char* role = k3s.is_server() ? "" : " --agent";
  const bool has_settings = !plan.settings.values.empty();
  SKIFF_CO_CHECK(co_await import_plan(env, request, std::move(k3s), std::move(plan)));
  std::printf("Imported into %s.\n", request.data_dir.c_str());
  if (has_settings) std::printf("The settings are in %s.\n", settings_path(request).c_str());
  std::printf("To start skiff, run: skiff install%s%s\n", role,
              request.node_only ? " -- --server URL --token TOKEN" : "");
  co_return Result<void>();
}

int migrate_main(std::vector<std::string> args) {
  Request request;
  request.data_dir = cli::default_data_dir();
  request.config = cli::kInstalledConfig;
  bool help = false;
  cli::Flags flags;
  flags.add("dry-run", &request.dry_run, "", "only list what would differ; k3s may be running");
  flags.add("from", &request.from, "DIR", "data directory of k3s (default /var/lib/rancher/k3s)");
  flags.add("datastore", &request.datastore, "FILE",
            "etcd snapshot or SQLite database to import (default: server/db/state.db in --from)");
  flags.add("encryption-config", &request.encryption_config, "FILE",
            "EncryptionConfiguration with the keys of encrypted objects (default: that of k3s)");
  flags.add("node-name", &request.node_name, "NAME",
            "name of this machine's node (default: the name in k3s' kubelet certificate)");
  flags.add("node-only", &request.node_only, "",
            "import only this node's name, volumes and image archives, before it joins the "
            "imported cluster; the default on an agent");
  flags.add("skip-unsupported", &request.skip_unsupported, "",
            "leave out the objects that skiff cannot serve, instead of failing");
  flags.add("data-dir", &request.data_dir, "DIR", "new data directory (default /var/lib/skiff)",
            'd');
  flags.add("config", &request.config, "FILE",
            "configuration file; the settings go to FILE.d/10-k3s.yaml (default /etc/skiff.yaml)");
  flags.add("help", &help, "", "show this help", 'h');
  const auto positional = flags.parse(args);
  if (!positional) {
    std::fprintf(stderr, "skiff migrate: %s\n", positional.error().message.c_str());
    return 1;
  }
  if (help || !positional->empty() || request.data_dir.empty() || request.config.empty()) {
    std::fputs((kUsage + flags.help()).c_str(), help ? stdout : stderr);
    return help ? 0 : 1;
  }
  request.data_dir = cli::normal_path(request.data_dir);
  return cli::run_command("migrate", [&](Env env) { return run_migration(env, request); });
}

class MigrateFeature final : public Feature {
 public:
  std::vector<Command> commands() const override {
    return {
        {"migrate", migrate_main, Command::Section::nodes, "import this machine's k3s cluster"}};
  }
};

}  // namespace

std::unique_ptr<Feature> make_feature() { return std::make_unique<MigrateFeature>(); }

}  // namespace skiff::migrate
