// Selects a command by the first argument or by the executable's name.
#include "skiff/program/commands/dispatch.hpp"

#include <nss.h>
#include <openssl/crypto.h>
#include <sys/auxv.h>
#include <sys/prctl.h>

#include <algorithm>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/terminal.hpp"
#include "skiff/node/dns/dns.hpp"
#include "skiff/node/network/cni_plugin.hpp"
#include "skiff/node/runtime/shim.hpp"
#include "skiff/program/agent/agent.hpp"
#include "skiff/program/agent/component_pods.hpp"
#include "skiff/program/agent/probes.hpp"
#include "skiff/program/cmdutil/command_line.hpp"
#include "skiff/program/cmdutil/config_files.hpp"
#include "skiff/program/cmdutil/managed_cluster.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/commands/commands.hpp"
#include "skiff/program/daemon/hidden_tokens.hpp"
#include "skiff/program/daemon/start_error.hpp"
#include "skiff/program/daemon/unique_name.hpp"
#include "skiff/program/server/server.hpp"

namespace skiff::commands {
namespace {

struct Command : Feature::Command {
  bool experimental = false;
};

int report_invalid_options(const std::vector<std::string>& args, const Error& error) {
  // Nobody watches the installed service start, so skiff status has to show the error.
  if (std::ranges::find(args, cmdutil::kInstalledConfig) != args.end()) {
    daemon::report_start(cmdutil::installed_data_dir(), error);
  } else {
    print_err("skiff: {}\n", error.message);
  }
  return 1;
}

// Reports a failure.
bool keep_node_name(const daemon::NodeOptions& node) {
  const Result<void> kept = daemon::keep_unique_name(node.data_dir, node.node_name);
  if (!kept) daemon::report_start(node.data_dir, kept);
  return kept.has_value();
}

int server_main(std::vector<std::string> args) {
  if (!args.empty() && args.front() == "remove") {
    args.erase(args.begin());
    return cmdutil::run_command(server_remove_main, {"skiff server remove", std::move(args)});
  }
  auto options = server::parse_server_options(args, cmdutil::environment_variables());
  if (!options) return report_invalid_options(args, options.error());
  if (options->process.help) {
    print_out("{}", server::server_help());
    return 0;
  }
  if (!keep_node_name(options->node)) return 1;
  return server::run_server(std::move(*options));
}

int agent_main(std::vector<std::string> args) {
  auto options = agent::parse_agent_options(args, cmdutil::environment_variables());
  if (!options) return report_invalid_options(args, options.error());
  if (options->process.help) {
    print_out("{}", agent::agent_help());
    return 0;
  }
  if (!keep_node_name(options->node)) return 1;
  return agent::run_agent(std::move(*options));
}

// In the order of `skiff help all`: by section, and there the features' before the built-in ones.
std::vector<Command> all_commands() {
  std::vector<Command> commands;
  for (const auto& feature : make_features()) {
    for (Feature::Command& command : feature->commands()) {
      commands.push_back(
          {std::move(command), feature->maturity() == Feature::Maturity::experimental});
    }
  }
  using enum Command::Section;
  const Feature::Command built_in[] = {
      {"server", cmdutil::with_raw_arguments<server_main>, nodes,
       "run the control plane and a node in the foreground"},
      {"agent", cmdutil::with_raw_arguments<agent_main>, nodes,
       "run an agent (worker) node in the foreground"},
      {"token", token_main, nodes, "create or rotate a join token"},
      {"user", user_main, nodes, "manage users, their roles and kubeconfigs"},
      {"encryption", encryption_main, nodes, "show and rotate the keys for encryption at rest"},
      {"upgrade", upgrade_main, nodes, "show the progress of an upgrade, and finalize it"},
      {"image", image_main, management, "import, load, pull, list and remove container images"},
      {"completion", completion_main, management, "print a shell completion script"},
      {"version", version_main, troubleshooting, "print the version and the linked libraries"},
      {"demo", demo_main, development, "run the test web server of the skiff/demo image"},
      {agent::kPauseCommand, cmdutil::with_raw_arguments<agent::pause_container_main>, hidden, "",
       Command::Invocation::helper_process},
      {agent::kProbeCommand, agent::network_probe_main, hidden, "",
       Command::Invocation::helper_process}};
  for (const Feature::Command& command : built_in) commands.push_back({command});
  std::ranges::stable_sort(commands, {}, &Command::section);
  return commands;
}

const char* heading_of(Command::Section section) {
  switch (section) {
    case Command::Section::local_clusters:
      return "Local development clusters (root or rootless)";
    case Command::Section::nodes:
      return "Servers and agents";
    case Command::Section::management:
      return "Cluster management";
    case Command::Section::troubleshooting:
      return "Troubleshooting";
    case Command::Section::development:
      return "Development and testing";
    case Command::Section::hidden:
      break;
  }
  return "";
}

enum class Listing : std::uint8_t { everyday, all };

void print_usage(std::FILE* out, const std::vector<Command>& commands, Listing listing) {
  constexpr std::string_view kEveryday[] = {"up",     "ls",      "stop",    "start",
                                            "down",   "install", "server",  "open",
                                            "status", "why",     "kubectl", "image"};
  print_to(out, "skiff: Kubernetes in a single binary\n");
  auto section = Command::Section::hidden;
  for (const Command& command : commands) {
    if (command.section == Command::Section::hidden) continue;
    if (listing == Listing::everyday && std::ranges::count(kEveryday, command.name) == 0) continue;
    if (section != command.section) print_to(out, "\n{}:\n", heading_of(command.section));
    section = command.section;
    print_to(out, "  skiff {:<11} {}{}\n", command.name, command.summary,
             command.experimental ? " (experimental)" : "");
  }
  print_to(out, "\nRun \"skiff help COMMAND\" for the usage and flags of a command.\n{}\n",
           listing == Listing::everyday
               ? "Run \"skiff help all\" to list all commands."
               : "Commands and flags are stable unless they are marked as experimental.");
}

int unknown_command(const std::string& name, const std::vector<Command>& commands) {
  std::vector<std::string> names;
  for (const Command& command : commands) {
    if (command.section != Command::Section::hidden) names.push_back(command.name);
  }
  std::string suggestion = cmdutil::closest_match(name, names);
  constexpr std::pair<const char*, const char*> kOfK3s[] = {{"check-config", "check"},
                                                            {"crictl", "image"},
                                                            {"ctr", "image"},
                                                            {"etcd-snapshot", "snapshot"},
                                                            {"secrets-encrypt", "encryption"}};
  for (const auto& [k3s, own] : kOfK3s) {
    if (name == k3s) suggestion = own;
  }
  print_err("skiff: unknown command \"{}\"{}{}\n", name,
            suggestion.empty() ? "; skiff help all lists the commands" : "; did you mean: skiff ",
            suggestion);
  return 1;
}

void keep_host_modules_out() {
  // A static executable crashes in NSS modules that it loads from the host, such as libnss_systemd.
  // These two are built into the C library.
  __nss_configure_lookup("passwd", "files");
  __nss_configure_lookup("hosts", "files dns");
  // The first use of OpenSSL would load the host's openssl.cnf, which can require such modules too.
  // Its cleanup at exit would crash an isolated call that still uses it.
  OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG | OPENSSL_INIT_NO_ATEXIT, nullptr);
}

// The kernel names a process after the last part of the path that it executes, which is "exe" or a
// descriptor's number when skiff starts itself. The helper "unpack-layer" becomes "skiff-unpack".
void name_process(std::string_view helper = "") {
  const auto* path = reinterpret_cast<const char*>(::getauxval(AT_EXECFN));
  if (path == nullptr || !std::string_view(path).starts_with("/proc/self/")) return;
  std::string name = "skiff";
  if (!helper.empty()) name.append("-").append(helper.substr(0, helper.find('-')));
  ::prctl(PR_SET_NAME, name.c_str());
}

}  // namespace

int run_main(int argc, char** argv, std::span<const FeatureFactory> features) {
  name_process();
  // Dispatch the shim first: every page it touches stays resident for the pod's lifetime.
  if (argc > 1 && std::strcmp(argv[1], "shim") == 0) {
    return runtime::shim_main(argc - 1, argv + 1);
  }
  if (argc > 1 && argv[1] == dns::kCommand) {  // for the same reason
    name_process(argv[1]);
    return dns::process_main();
  }
  // A parent can pass on an ignored SIGCHLD, with which no child's exit status is reported.
  ::signal(SIGCHLD, SIG_DFL);
  keep_host_modules_out();
  if (argc > 1 && std::strcmp(argv[1], "unpack-layer") == 0) {
    name_process(argv[1]);
    return runtime::unpack_main(argc - 1, argv + 1);
  }
  if (argc == 1 && std::getenv("CNI_COMMAND") != nullptr) return network::cni_plugin_main();
  register_features(features);
  for (const auto& feature : make_features()) {
    if (const auto* manager = feature->cluster_manager()) cmdutil::set_cluster_manager(*manager);
  }
  const std::vector<Command> commands = all_commands();
  const auto find = [&](Command::Invocation invocation, std::string_view name) -> const Command* {
    for (const Command& known : commands) {
      if (known.invocation == invocation && known.name == name) return &known;
    }
    return nullptr;
  };
  std::string command = argc > 1 ? argv[1] : "";
  if (const Command* helper = find(Command::Invocation::helper_process, command)) {
    name_process(command);
    return cmdutil::run_command(helper->run, {"skiff " + command, {argv + 2, argv + argc}});
  }
  escape_standard_streams();
  std::vector<std::string> args(argv + 1, argv + argc);
  daemon::hide_tokens(argc, argv);
  const std::string executable = argc > 0 ? argv[0] : "skiff";
  const std::string name = executable.substr(executable.rfind('/') + 1);
  if (const Command* linked = find(Command::Invocation::executable_name, name)) {
    return cmdutil::run_command(linked->run, {name, std::move(args)});
  }
  if (!args.empty()) args.erase(args.begin());
  if (command.empty()) {
    print_usage(stderr, commands, Listing::everyday);
    return 1;
  }
  if (command == "help" || command == "--help" || command == "-h") {
    // After a flag, --help could be taken as its value, and the command would run.
    args.erase(std::ranges::find_if(args, [](const auto& arg) { return arg.starts_with('-'); }),
               args.end());
    if (args.empty() || args.front() == "all" || args.front() == "help") {
      print_usage(stdout, commands, args.empty() ? Listing::everyday : Listing::all);
      const Result<void> written = flush_output();
      return written ? 0 : cmdutil::CommandLine("skiff help", {}).report(written.error());
    }
    command = args.front();
    args.erase(args.begin());
    args.emplace_back("--help");
  }
  if (command == "--version") {
    args.emplace_back("--short");
    return cmdutil::run_command(version_main, {"skiff version", std::move(args)});
  }
  if (const Command* known = find(Command::Invocation::subcommand, command)) {
    const char* note =
        known->experimental ? "This command is experimental, and may change in any release." : "";
    return cmdutil::run_command(known->run, {"skiff " + command, std::move(args), note});
  }
  return unknown_command(command, commands);
}

}  // namespace skiff::commands
