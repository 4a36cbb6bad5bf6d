// The entry point: selects a command by the first argument or by the executable's name.
#include <nss.h>
#include <openssl/crypto.h>

#include <csignal>
#include <cstdio>
#include <cstring>
#include <string>
#include <string_view>
#include <vector>

#include "agent/agent.hpp"
#include "cmd/cluster_selector.hpp"
#include "cmd/commands.hpp"
#include "cmd/demo.hpp"
#include "cmd/envtest.hpp"
#include "cmd/output_flag.hpp"
#include "localcluster/supervisor.hpp"
#include "localcluster/user.hpp"
#include "options/config_files.hpp"
#include "options/options.hpp"
#include "process/command_line.hpp"
#include "process/start_error.hpp"
#include "process/upgrade.hpp"
#include "server/server.hpp"
#include "skiff/base/terminal.hpp"
#include "skiff/ingress/ingress.hpp"
#include "skiff/kubectl/flags.hpp"
#include "skiff/kubectl/history.hpp"
#include "skiff/kubectl/kubectl.hpp"
#include "skiff/runtime/shim.hpp"

namespace {

int refuse_options(const std::vector<std::string>& args, const skiff::Error& error) {
  // Nobody watches the installed service start, so skiff status has to show the error.
  if (std::ranges::find(args, skiff::app::kInstalledConfig) != args.end()) {
    skiff::app::report_start(skiff::app::installed_data_dir(), error);
  } else {
    std::fprintf(stderr, "skiff: %s\n", error.message.c_str());
  }
  return 1;
}

int server(std::vector<std::string> args) {
  if (!args.empty() && args.front() == "remove") {
    args.erase(args.begin());
    return skiff::app::server_remove_main(std::move(args));
  }
  auto options = skiff::app::parse_server_options(args, skiff::app::environment_variables());
  if (!options) return refuse_options(args, options.error());
  if (options->help) {
    std::fputs(skiff::app::server_help().c_str(), stdout);
    return 0;
  }
  return skiff::app::run_server(std::move(*options));
}

int agent(std::vector<std::string> args) {
  auto options = skiff::app::parse_agent_options(args, skiff::app::environment_variables());
  if (!options) return refuse_options(args, options.error());
  if (options->help) {
    std::fputs(skiff::app::agent_help().c_str(), stdout);
    return 0;
  }
  return skiff::app::run_agent(std::move(*options));
}

int unexpected_argument(const std::string& argument) {
  std::fprintf(stderr, "skiff: unexpected argument \"%s\"; see skiff COMMAND --help\n",
               argument.c_str());
  return 1;
}

int version(std::vector<std::string> args) {
  skiff::app::OutputFlag output;
  bool help = false;
  skiff::kubectl::Flags flags;
  output.add_to(flags);
  flags.add("help", &help, "", "show this help", 'h');
  const auto rest = flags.parse(args);
  if (const auto valid = rest ? output.check() : rest.error(); !valid) {
    std::fprintf(stderr, "skiff version: %s\n", valid.error().message.c_str());
    return 1;
  }
  if (!rest->empty()) return unexpected_argument(rest->front());
  const std::string full = skiff::app::kubernetes_version();
  if (help) {
    std::printf("usage: skiff version      print the version\n\nFlags:\n%s", flags.help().c_str());
  } else if (output.json()) {
    skiff::app::print_json(
        skiff::api::Value::object({{"version", full.substr(full.find('.', full.find('+')) + 1)},
                                   {"kubernetesVersion", full.substr(0, full.find('+'))},
                                   {"gitVersion", full}}));
  } else {
    std::printf("skiff %s\n", full.c_str());
  }
  return 0;
}

// Runs a command of the kubectl module, which knows nothing of local clusters.
template <int (*Main)(std::vector<std::string>, skiff::kubectl::ClusterResolver)>
int with_local_clusters(std::vector<std::string> args) {
  if (skiff::app::variable("HOME").empty()) ::setenv("HOME", skiff::app::user_home().c_str(), 1);
  return Main(std::move(args), skiff::app::resolve_cluster);
}

struct Command {
  const char* name;
  int (*run)(std::vector<std::string> args);
  const char* heading;  // null for internal commands, which are neither listed nor suggested
  const char* summary;
};

constexpr const char* kLocal = "Local development clusters (root or rootless)";
constexpr const char* kNodes = "Servers and agents";
constexpr const char* kManagement = "Cluster management";
constexpr const char* kDiagnostics = "Troubleshooting";
constexpr const char* kDevelopment = "Development and testing";

// In the order of `skiff --help`.
constexpr Command kCommands[] = {
    {"up", skiff::app::up_main, kLocal,
     "start a cluster in the background and point kubectl at it"},
    {"ls", skiff::app::ls_main, kLocal, "list local clusters"},
    {"pause", skiff::app::pause_main, kLocal, "suspend a local cluster"},
    {"resume", skiff::app::resume_main, kLocal, "resume a paused local cluster"},
    {"stop", skiff::app::stop_main, kLocal, "stop a local cluster and keep its data"},
    {"start", skiff::app::start_main, kLocal, "start a stopped local cluster"},
    {"down", skiff::app::down_main, kLocal, "delete a local cluster"},
    {"tour", skiff::app::tour_main, kLocal, "run a one-minute demonstration"},
    {"install", skiff::app::install_main, kNodes,
     "install or upgrade a server or agent as a system service"},
    {"uninstall", skiff::app::uninstall_main, kNodes, "remove the service and its data"},
    {"server", server, kNodes, "run the control plane and a node in the foreground"},
    {"agent", agent, kNodes, "run an agent (worker) node in the foreground"},
    {"token", skiff::app::token_main, kNodes, "create a join token for servers or agents"},
    {"user", skiff::app::user_main, kNodes, "manage users, their roles and kubeconfigs"},
    {"image", skiff::app::image_main, kNodes,
     "import, load, pull, list and remove container images"},
    {"encryption", skiff::app::encryption_main, kNodes,
     "show and rotate the keys for encryption at rest"},
    {"open", skiff::app::open_main, kManagement, "open the dashboard in a browser"},
    {"status", skiff::app::status_main, kManagement, "show cluster health"},
    {"kubectl", with_local_clusters<skiff::kubectl::kubectl_main>, kManagement,
     "run the built-in kubectl (also when invoked as kubectl)"},
    {"why", skiff::app::why_main, kManagement, "explain the scheduling of a pod"},
    {"history", with_local_clusters<skiff::kubectl::history_main>, kManagement,
     "show who changed an object, and when"},
    {"undo", with_local_clusters<skiff::kubectl::undo_main>, kManagement,
     "roll back an object or a namespace"},
    {"fork", skiff::app::fork_main, kManagement,
     "run a temporary copy of the cluster on another port"},
    {"snapshot", skiff::app::snapshot_main, kManagement,
     "back up and restore cluster state, using files or S3"},
    {"completion", skiff::app::completion_main, kManagement, "print a shell completion script"},
    {"check", skiff::app::check_main, kDiagnostics,
     "check host requirements, networking or security"},
    {"support", skiff::app::support_main, kDiagnostics, "write a support bundle without secrets"},
    {"version", version, kDiagnostics, "print the version"},
    {"envtest", skiff::app::envtest_main, kDevelopment,
     "replace etcd and kube-apiserver in controller-runtime tests"},
    {"sim", skiff::app::sim_main, kDevelopment, "simulate a cluster in virtual time"},
    {"demo", skiff::app::demo_main, kDevelopment,
     "run the test web server of the skiff/demo image"},
    {"keep", skiff::app::supervisor_main, nullptr, nullptr},
};

void print_usage(std::FILE* out) {
  std::fputs("skiff: Kubernetes in a single binary\n", out);
  std::string_view heading;
  for (const Command& command : kCommands) {
    if (command.heading == nullptr) continue;
    if (heading != command.heading) std::fprintf(out, "\n%s:\n", command.heading);
    heading = command.heading;
    std::fprintf(out, "  skiff %-11s %s\n", command.name, command.summary);
  }
  std::fputs("\nRun skiff COMMAND --help for the flags of a command.\n", out);
}

int unknown(const std::string& name) {
  std::vector<std::string> names;
  for (const Command& command : kCommands) {
    if (command.heading != nullptr) names.emplace_back(command.name);
  }
  std::string meant = skiff::kubectl::nearest(name, names);
  // The commands of kind, k3d and minikube.
  constexpr std::pair<const char*, const char*> kSynonyms[] = {
      {"create", "up"},       {"delete", "down"},    {"list", "ls"},
      {"load", "image load"}, {"dashboard", "open"}, {"unpause", "resume"}};
  for (const auto& [theirs, ours] : kSynonyms) {
    if (name == theirs) meant = ours;
  }
  std::fprintf(stderr, "skiff: unknown command \"%s\"%s%s\n", name.c_str(),
               meant.empty() ? "; skiff --help lists the commands" : "; did you mean: skiff ",
               meant.c_str());
  return 1;
}

}  // namespace

int main(int argc, char** argv) {
  // Dispatch the shim first: every page it touches stays resident for the pod's lifetime.
  if (argc > 1 && std::strcmp(argv[1], "shim") == 0) {
    return skiff::runtime::shim_main(argc - 1, argv + 1);
  }
  // A parent can pass on an ignored SIGCHLD, with which no child's exit status is reported.
  ::signal(SIGCHLD, SIG_DFL);
  // A static executable crashes in NSS modules that it loads from the host, such as libnss_systemd.
  // These two are built into the C library.
  __nss_configure_lookup("passwd", "files");
  __nss_configure_lookup("hosts", "files dns");
  // The first use of OpenSSL would load the host's openssl.cnf, which can require such modules too.
  OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, nullptr);
  if (argc > 1 && std::strcmp(argv[1], "unpack-layer") == 0) {
    return skiff::runtime::unpack_main(argc - 1, argv + 1);
  }
  if (argc > 1 && std::strcmp(argv[1], "ingress-proxy") == 0) return skiff::ingress::proxy_main();
  skiff::escape_standard_streams();
  std::vector<std::string> args(argv + 1, argv + argc);
  skiff::app::hide_tokens(argc, argv);
  const std::string called = argc > 0 ? argv[0] : "skiff";
  const std::string name = called.substr(called.rfind('/') + 1);
  if (name == "kubectl") return with_local_clusters<skiff::kubectl::kubectl_main>(args);
  if (name == "etcd") return skiff::app::etcd_main(args);
  if (name == "kube-apiserver") return skiff::app::kube_apiserver_main(args);
  const std::string command = args.empty() ? "" : args.front();
  if (!args.empty()) args.erase(args.begin());
  if (command == "--version") return version(std::move(args));
  if (command == "kubectl" || command == "history" || command == "undo") {
    skiff::app::use_invoking_users_cluster();
  }
  for (const Command& known : kCommands) {
    if (command == known.name) return known.run(std::move(args));
  }
  const bool requested = command == "help" || command == "--help" || command == "-h";
  if (!requested && !command.empty()) return unknown(command);
  if (requested && !args.empty()) return unexpected_argument(args.front());
  print_usage(requested ? stdout : stderr);
  return requested ? 0 : 1;
}
