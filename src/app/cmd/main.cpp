// The entry point: selects a command by the first argument or by the executable's name.
#include <cstdio>
#include <cstring>
#include <string>
#include <vector>

#include "agent/agent.hpp"
#include "cmd/commands.hpp"
#include "cmd/demo.hpp"
#include "cmd/envtest.hpp"
#include "localcluster/supervisor.hpp"
#include "options/options.hpp"
#include "server/server.hpp"
#include "skiff/ingress/ingress.hpp"
#include "skiff/kubectl/flags.hpp"
#include "skiff/kubectl/history.hpp"
#include "skiff/kubectl/kubectl.hpp"
#include "skiff/runtime/shim.hpp"

namespace {

// Commands are listed in the order in which users need them.
constexpr const char* kUsage =
    "skiff: Kubernetes as one small program\n"
    "\n"
    "A cluster for this desk, as root or not:\n"
    "  skiff up          start one in the background; kubectl speaks to it then\n"
    "  skiff ls          those there are; pause, resume and down end them for a while or for good\n"
    "  skiff tour        see in a minute what a cluster does\n"
    "\n"
    "A machine that stays:\n"
    "  skiff install     a server or agent as a service, now and after every boot; uninstall\n"
    "  skiff server      the same in this terminal: control plane and a node\n"
    "  skiff agent       a further node\n"
    "  skiff token       lets another server or node join\n"
    "  skiff user        a kubeconfig for somebody else, with a role\n"
    "  skiff image       import, pull, list and remove container images\n"
    "  skiff encryption  keys of what is encrypted on disk: show, change\n"
    "\n"
    "Any cluster, the one that kubectl speaks to:\n"
    "  skiff open        in a browser\n"
    "  skiff status      how it is, and what to do about it\n"
    "  skiff kubectl     kubectl's everyday verbs (also when called by that name)\n"
    "  skiff why         why a pod is where it is, or nowhere\n"
    "  skiff history     who changed what, and when\n"
    "  skiff undo        back to what an object or a namespace was\n"
    "  skiff fork        a copy on another port, to try things out on\n"
    "  skiff snapshot    back it up and restore it, to files or a bucket\n"
    "\n"
    "When something is wrong:\n"
    "  skiff check       what this machine can and cannot do\n"
    "  skiff support     one file for whoever helps you, without secrets\n"
    "\n"
    "For developers:\n"
    "  skiff envtest     in place of etcd and kube-apiserver, for controller-runtime's tests\n"
    "  skiff sim         play a cluster in virtual time\n"
    "  skiff demo        the program inside the image skiff/demo\n"
    "\n"
    "skiff COMMAND --help says more; skiff version, which one this is.\n";

// The command names in the usage text, for suggestions after a typo.
std::vector<std::string> commands() {
  std::vector<std::string> out = {"pause", "resume", "down", "uninstall", "version"};
  const std::string usage = kUsage;
  const std::string start = "\n  skiff ";
  for (std::size_t at = usage.find(start); at != std::string::npos; at = usage.find(start, at)) {
    at += start.size();
    out.push_back(usage.substr(at, usage.find(' ', at) - at));
  }
  return out;
}

int unknown(const std::string& command) {
  const std::string meant = skiff::kubectl::nearest(command, commands());
  std::fprintf(stderr, "skiff: no command \"%s\"%s%s\n", command.c_str(),
               meant.empty() ? "; skiff --help lists them" : "; did you mean: skiff ",
               meant.c_str());
  return 1;
}

int server(const std::vector<std::string>& args) {
  auto options = skiff::app::parse_server_options(args);
  if (!options) {
    std::fprintf(stderr, "skiff: %s\n", options.error().message.c_str());
    return 1;
  }
  if (options->help) {
    std::fputs(skiff::app::server_help().c_str(), stdout);
    return 0;
  }
  return skiff::app::run_server(std::move(*options));
}

int agent(const std::vector<std::string>& args) {
  auto options = skiff::app::parse_agent_options(args);
  if (!options) {
    std::fprintf(stderr, "skiff: %s\n", options.error().message.c_str());
    return 1;
  }
  if (options->help) {
    std::fputs(skiff::app::agent_help().c_str(), stdout);
    return 0;
  }
  return skiff::app::run_agent(std::move(*options));
}

}  // namespace

int main(int argc, char** argv) {
  // First of all, and with nothing touched: what a shim touches stays in memory as long as its pod.
  if (argc > 1 && std::strcmp(argv[1], "shim") == 0) {
    return skiff::runtime::shim_main(argc - 1, argv + 1);
  }
  if (argc > 1 && std::strcmp(argv[1], "ingress-proxy") == 0) return skiff::ingress::proxy_main();
  std::vector<std::string> args(argv + 1, argv + argc);
  const std::string called = argc > 0 ? argv[0] : "skiff";
  const std::string name = called.substr(called.rfind('/') + 1);
  if (name == "kubectl") return skiff::kubectl::kubectl_main(args);
  if (name == "etcd") return skiff::app::etcd_main(args);
  if (name == "kube-apiserver") return skiff::app::kube_apiserver_main(args);
  const std::string command = args.empty() ? "" : args.front();
  if (!args.empty()) args.erase(args.begin());
  if (command == "server" && !args.empty() && args.front() == "remove") {
    args.erase(args.begin());
    return skiff::app::server_remove_main(args);
  }
  if (command == "server") return server(args);
  if (command == "agent") return agent(args);
  if (command == "up") return skiff::app::up_main(args);
  if (command == "envtest") return skiff::app::envtest_main(args);
  if (command == "keep") return skiff::app::keep_main(args);
  if (command == "ls") return skiff::app::ls_main(args);
  if (command == "pause") return skiff::app::pause_main(args);
  if (command == "resume") return skiff::app::resume_main(args);
  if (command == "down") return skiff::app::down_main(args);
  if (command == "open") return skiff::app::open_main(args);
  if (command == "tour") return skiff::app::tour_main(args);
  if (command == "status") return skiff::app::status_main(args);
  if (command == "token") return skiff::app::token_main(args);
  if (command == "user") return skiff::app::user_main(args);
  if (command == "encryption") return skiff::app::encryption_main(args);
  if (command == "install") return skiff::app::install_main(args);
  if (command == "uninstall") return skiff::app::uninstall_main(args);
  if (command == "support") return skiff::app::support_main(args);
  if (command == "sim") return skiff::app::sim_main(args);
  if (command == "why") return skiff::app::why_main(args);
  if (command == "history") return skiff::kubectl::history_main(args);
  if (command == "undo") return skiff::kubectl::undo_main(args);
  if (command == "snapshot") return skiff::app::snapshot_main(args);
  if (command == "fork") return skiff::app::fork_main(args);
  if (command == "kubectl") return skiff::kubectl::kubectl_main(args);
  if (command == "image") return skiff::app::image_main(args);
  if (command == "check") return skiff::app::check_main(args);
  if (command == "demo") return skiff::app::demo_main(args);
  if (command == "version" || command == "--version") {
    std::printf("skiff %s\n", skiff::app::kubernetes_version().c_str());
    return 0;
  }
  const bool asked = command == "help" || command == "--help" || command == "-h";
  if (!asked && !command.empty()) return unknown(command);
  std::fputs(kUsage, asked ? stdout : stderr);
  return asked ? 0 : 1;
}
