#include "skiff/program/server/options.hpp"

#include <fmt/format.h>

#include <charconv>

#include "skiff/api/config_formats.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/linux/program.hpp"
#include "skiff/program/cmdutil/paths.hpp"

namespace skiff::server {
namespace {

struct FileModeFlag {
  Result<mode_t> operator()(std::string_view digits) const {
    mode_t mode = 0;
    const char* const end = digits.data() + digits.size();
    const bool octal = std::from_chars(digits.data(), end, mode, 8).ptr == end && mode <= 0777;
    // A template that has read 0644 as a number prints 420, which lets others write what the owner
    // cannot.
    const bool plausible = (mode & 0600U) == 0600 || (mode & ~044U) == 0400;
    if (octal && plausible) return mode;
    return bad_request("expected a mode such as 0640");
  }
  static std::string text(mode_t mode) { return fmt::format("{:04o}", mode); }
};

// Blocks. A static executable cannot load NSS modules itself.
Result<gid_t> parse_group(std::string_view name) {
  if (const auto id = parse_integer<gid_t>(name)) return *id;
  const auto found = sys::run_program(
      sys::Program{.argv = {"/usr/bin/getent", "group", std::string(name)}, .timeout = 10s});
  const std::string entries = (found ? found->output : "") + files::read_or_empty("/etc/group");
  for (const std::string_view line : split(entries, '\n')) {
    const auto fields = split(line, ':');
    if (fields.size() > 2 && fields[0] == name) return cmdutil::parse_flag<gid_t>(fields[2]);
  }
  return bad_request("there is no such group");
}

}  // namespace

void ServerOptions::add_flags(cmdutil::Flags& f) {
  node.add_flags(f);
  process.add_flags(f);
  f.group("API server");
  f.add("tls-san", &certificates.tls_san, "NAME,...",
        "additional host names or IP addresses (SANs) for the API server certificate");
  f.add("write-kubeconfig", &write_kubeconfig, "FILE",
        "write a copy of the admin kubeconfig to this file (default with a mode or group: "
        "/etc/skiff.kubeconfig)");
  f.add("write-kubeconfig-mode", &kubeconfig_mode, "MODE",
        "octal mode of the --write-kubeconfig file; whoever can read it administers the cluster "
        "(default 0600)",
        FileModeFlag());
  f.add("write-kubeconfig-group", &kubeconfig_group, "GROUP",
        "name or ID of the group that owns the --write-kubeconfig file", parse_group);
  release.add_flags(f);
  worker.add_flags(f);
  membership.add_flags(f);
  f.group("Scheduling and autoscaling");
  f.add("scheduler-config", &scheduler_config, "FILE",
        "KubeSchedulerConfiguration file with scheduler profiles, plugins and extenders");
  f.add("horizontal-pod-autoscaler-sync-period", &controllers.autoscaler_period, "DURATION",
        "interval between HorizontalPodAutoscaler (HPA) evaluations (default {})",
        cmdutil::AtLeast<Duration>{1s});
  f.add("node-monitor-grace-period", &controllers.node_grace, "DURATION",
        "time without a heartbeat after which a node is unreachable (default {})",
        cmdutil::AtLeast<Duration>{20s});
  access.add_flags(f);
  node.add_feature_flags(f);
}

Result<void> ServerOptions::load_files() {
  SKIFF_TRY(scheduler, load_scheduler_options(scheduler_config, node.features));
  SKIFF_CHECK(access.load_files());
  SKIFF_CHECK(membership.load_files());
  for (const auto& feature : node.features) SKIFF_CHECK(feature->check_files());
  return worker.load_files(node);
}

Result<ServerOptions> parse_server_options(std::span<const std::string> args,
                                           std::span<const std::string> environment) {
  ServerOptions o;
  cmdutil::Flags flags = daemon::flags_of(o);
  SKIFF_CHECK(daemon::read_settings(flags, o.process, args, environment));
  if (o.process.help) return o;
  // Other users cannot enter the data directory.
  if (o.write_kubeconfig.empty() && (o.kubeconfig_mode || o.kubeconfig_group))
    o.write_kubeconfig = cmdutil::kHardenedKubeconfig;
  SKIFF_CHECK(o.node.complete());
  SKIFF_CHECK(o.membership.complete(o.node));
  SKIFF_CHECK(o.access.complete(o.node.data_dir));
  SKIFF_CHECK(o.release.check());
  SKIFF_CHECK(o.worker.check(o.node));
  const bool has_retention = std::ranges::any_of(flags.settings(), [](const auto& flag) {
    return flag.name == "deleted-volume-retention" && !flag.value.empty();
  });
  if (!has_retention && o.membership.history > Duration::zero()) {
    o.worker.kubelet.deleted_volume_retention = *o.membership.history;
  }
  return o;
}

std::string server_help() {
  ServerOptions defaults;
  return "usage: skiff server [FLAGS]\n\nRuns the control plane and a node.\n\n" +
         daemon::flags_of(defaults).help();
}

Result<std::vector<cmdutil::Flags::Setting>> list_server_flags(std::span<const std::string> args) {
  ServerOptions options;
  cmdutil::Flags flags = daemon::flags_of(options);
  SKIFF_CHECK(daemon::read_settings(flags, options.process, args, {}));
  return flags.settings();
}

std::vector<cmdutil::Flags::Setting> flag_values(ServerOptions options) {
  return daemon::flags_of(options).values();
}

std::string server_flag_value(const ServerOptions& options, std::string_view name) {
  for (const cmdutil::Flags::Setting& flag : flag_values(options)) {
    if (flag.name == name) return flag.value;
  }
  return "";
}

Result<scheduler::Options> load_scheduler_options(const std::string& file,
                                                  const Features& features) {
  scheduler::Options out;
  for (const auto& feature : features) feature->add_scheduler_plugins(out);
  if (file.empty()) return out;
  const std::string flag = "--scheduler-config " + file;
  SKIFF_TRY(const auto document,
            annotate(api::read_config_file(file, api::scheduler_format()), "--scheduler-config"));
  const auto read_pem = [](const std::string& base64, const std::string& path) {
    return path.empty() ? base64_decode(base64) : files::read(path);
  };
  SKIFF_TRY(out.configuration, annotate(scheduler::Configuration::parse(document, read_pem), flag));
  SKIFF_CHECK(annotate(scheduler::Scheduler::check(out), flag));
  return out;
}

}  // namespace skiff::server
