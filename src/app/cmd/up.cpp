// skiff up, ls, pause, resume, down: local development clusters.
#include <fcntl.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <sstream>

#include "cmd/commands.hpp"
#include "cmd/connection.hpp"
#include "localcluster/local_cluster.hpp"
#include "localcluster/namespace_init.hpp"
#include "localcluster/user.hpp"
#include "skiff/base/files.hpp"
#include "skiff/kubectl/flags.hpp"
#include "skiff/kubectl/kubeconfig_file.hpp"
#include "skiff/linux/system.hpp"

namespace skiff::app {
namespace {

namespace fs = std::filesystem;
using api::Value;

struct UpArguments {
  std::string name = "default";
  std::int64_t nodes = 0;
  std::int64_t simulated_nodes = 0;
  std::int64_t port = 0;
  std::string address = "127.0.0.1";
  std::string kubeconfig;
  bool all = false;
  bool help = false;
  std::vector<std::string> server_flags;
};

std::string variable(const char* name) {
  const char* value = std::getenv(name);
  return value != nullptr ? value : "";
}

std::string own_program() {
  std::error_code ec;
  return fs::read_symlink("/proc/self/exe", ec);
}

// In the background, for good: a session of its own, nothing of this terminal.
Result<pid_t> start_keeper(const Desk& desk) {
  const std::string program = own_program();
  std::string words[] = {program, "keep", desk.directory(), program};
  char* argv[] = {words[0].data(), words[1].data(), words[2].data(), words[3].data(), nullptr};
  // Nothing of this shell's environment is a cluster's business.
  char path[] = "PATH=/usr/sbin:/usr/bin:/sbin:/bin";
  char* environment[] = {path, nullptr};
  const std::string log = desk.file("log");
  posix_spawn_file_actions_t files;
  posix_spawn_file_actions_init(&files);
  posix_spawn_file_actions_addopen(&files, 0, "/dev/null", O_RDONLY, 0);
  posix_spawn_file_actions_addopen(&files, 1, log.c_str(), O_WRONLY | O_CREAT | O_APPEND, 0600);
  posix_spawn_file_actions_adddup2(&files, 1, 2);
  posix_spawnattr_t attributes;
  posix_spawnattr_init(&attributes);
  posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSID);
  pid_t pid = 0;
  const int error = ::posix_spawn(&pid, program.c_str(), &files, &attributes, argv, environment);
  posix_spawnattr_destroy(&attributes);
  posix_spawn_file_actions_destroy(&files);
  if (error != 0) return errno_error(error, "cannot start " + program);
  return pid;
}

// The last thing that was said in the log by a part that could not go on.
std::string last_words(const Desk& desk) {
  std::ifstream in(desk.file("log"));
  std::string found;
  for (std::string line; std::getline(in, line);) {
    if (line.starts_with("skiff: ")) found = line.substr(7);
  }
  return found.empty() ? "see " + desk.file("log") : found;
}

std::int64_t count_ready(const Value& nodes) {
  std::int64_t ready = 0;
  for (const Value& node : nodes["items"].items()) {
    for (const Value& condition : node["status"]["conditions"].items()) {
      ready += condition["type"].as_string() == "Ready" && condition["status"].as_string() == "True"
                   ? 1
                   : 0;
    }
  }
  return ready;
}

Task<Result<void>> wait_until_ready(Env env, Desk desk, std::int64_t nodes) {
  constexpr Duration kPause = 10ms;
  constexpr Duration kPatience = 60s;
  const TimePoint end = env.clock->now() + kPatience;
  std::shared_ptr<client::HttpClient> client;
  for (; env.clock->now() < end; co_await env.clock->sleep_for(kPause)) {
    if (desk.keeper() == 0) co_return Error{Code::unavailable, last_words(desk)};
    if (!client) {
      auto connected = co_await connect_remote(env, desk.file("node-1"), "");
      if (!connected) continue;
      client = std::move(*connected);
    }
    const auto answer = co_await ask_remote(client.get(), "/api/v1/nodes");
    if (answer && count_ready(*answer) >= nodes) co_return Result<void>();
  }
  co_return Error{Code::timeout, "not ready after a minute: " + last_words(desk)};
}

// What was current before skiff made contexts: `current`, unless it is one of ours.
std::string context_before(const std::string& current) {
  for (const Desk& desk : Desk::all()) {
    if (desk.context() != current) continue;
    const auto settings = desk.settings();
    return settings ? settings->previous_context : "";
  }
  return current;
}

Result<void> merge_kubeconfig(const Desk& desk, DeskSettings& settings, const UpArguments& asked) {
  const std::optional<DeskUser> user = user_behind_sudo();
  const std::string home = user ? user->home : variable("HOME");
  settings.kubeconfig = fs::absolute(
      asked.kubeconfig.empty() ? kubectl::kubeconfig_to_change(variable("KUBECONFIG"), home)
                               : asked.kubeconfig);
  SKIFF_TRY(const std::string text, files::read(desk.kubeconfig()));
  SKIFF_TRY(const Value own, api::parse_yaml(text));
  if (::access(settings.kubeconfig.c_str(), F_OK) != 0) settings.made_kubeconfig = true;
  const auto add = [&](Value& config) {
    const std::string before = kubectl::add_context(config, own, desk.context());
    settings.previous_context = context_before(before);
    return true;
  };
  const std::string directory = fs::path(settings.kubeconfig).parent_path();
  const bool had_directory = ::access(directory.c_str(), F_OK) == 0;
  SKIFF_CHECK(kubectl::change_kubeconfig(settings.kubeconfig, add));
  if (user && settings.made_kubeconfig) {
    const bool given = ::chown(settings.kubeconfig.c_str(), user->uid, user->gid) == 0 &&
                       (had_directory || ::chown(directory.c_str(), user->uid, user->gid) == 0);
    if (!given) return errno_error(errno, "cannot give " + settings.kubeconfig + " to its user");
  }
  return desk.save(settings);
}

// What a cluster cannot do here, in one line; "" for nothing worth a word.
std::string what_is_lost() {
  if (::geteuid() == 0) return "";
  std::string out = "Without root: pods have no CPU and memory limits";
  // See find_hub_users(): without a range of its own, the cluster has no user but this one.
  if (find_hub_users().count == 0) {
    out += ", and run as user 0 or not at all (with the package uidmap, as any user)";
  }
  return out + ".\n";
}

bool has_kubectl() {
  std::istringstream directories(variable("PATH"));
  for (std::string directory; std::getline(directories, directory, ':');) {
    if (::access((directory + "/kubectl").c_str(), X_OK) == 0) return true;
  }
  return false;
}

// Who speaks to the cluster now, and what one does next.
void print_way_on(const Desk& desk, const DeskSettings& settings) {
  const std::string name = desk.name() == "default" ? "" : " " + desk.name();
  std::printf("%s speaks to it now (context %s in %s).\n",
              has_kubectl() ? "kubectl" : "There is no kubectl here, but skiff kubectl",
              desk.context().c_str(), settings.kubeconfig.c_str());
  std::printf(
      "Look at it: skiff open%s    See what it can do: skiff tour    End it: skiff down%s\n",
      name.c_str(), name.c_str());
}

Result<DeskSettings> settings_for(const Desk& desk, const UpArguments& asked, bool fresh) {
  DeskSettings settings;
  if (!fresh) {
    SKIFF_TRY(settings, desk.settings());
  }
  if (asked.nodes != 0) settings.nodes = asked.nodes;
  if (settings.nodes < 1 || settings.nodes > kMostMachines) {
    return Error{Code::bad_request, "--nodes: want 1 to " + std::to_string(kMostMachines)};
  }
  if (desk.keeper() != 0) return settings;
  if (fresh) {
    settings.address = asked.address;
    settings.server_flags = asked.server_flags;
  }
  if (asked.port != 0) settings.port = asked.port;
  const std::int64_t port = free_port(settings.address, settings.port);
  if (port == 0 || (asked.port != 0 && port != asked.port)) {
    return Error{Code::unavailable, "port " + std::to_string(settings.port) + " of " +
                                        settings.address + " is taken: choose another with --port"};
  }
  settings.port = port;
  return settings;
}

Result<void> remove_files(const Desk& desk) {
  // Pods' users own some of it, and exist only inside.
  const auto remove = [](const std::string& directory) {
    std::error_code ec;
    fs::remove_all(directory, ec);
    return ec ? 1 : 0;
  };
  if (run_as_hub_root(find_hub_users(), remove, desk.directory()) != 0) {
    std::error_code ec;
    fs::remove_all(desk.directory(), ec);
    if (ec) return errno_error(ec.value(), "cannot remove " + desk.directory());
  }
  std::error_code ec;  // the directories above, where nothing else is in them
  fs::remove(desks_directory(), ec);
  fs::remove(fs::path(desks_directory()).parent_path(), ec);
  return {};
}

Task<Result<void>> up(Env env, UpArguments asked) {
  SKIFF_CO_TRY(const Desk desk, Desk::named(asked.name));
  const TimePoint began = env.clock->now();
  const bool fresh = !desk.exists();
  SKIFF_CO_TRY(DeskSettings settings, settings_for(desk, asked, fresh));
  SKIFF_CO_CHECK(desk.save(settings));
  const pid_t keeper = desk.keeper();
  if (keeper != 0) {
    ::kill(keeper, SIGHUP);  // there may be nodes to add
  } else {
    ::truncate(desk.file("log").c_str(), 0);
    std::error_code ec;
    fs::remove(desk.file("ports"), ec);
    SKIFF_CO_TRY(const pid_t pid, start_keeper(desk));
    while (desk.keeper() == 0 && ::kill(pid, 0) == 0 && ::waitpid(pid, nullptr, WNOHANG) == 0) {
      co_await env.clock->sleep_for(1ms);
    }
  }
  const Result<void> ready = co_await wait_until_ready(env, desk, settings.nodes);
  if (!ready) {
    const bool ended = desk.keeper() == 0;
    if (fresh && ended) (void)remove_files(desk);
    const std::string why = ended ? what_forbids_namespaces() : "";
    if (!why.empty()) co_return Error{Code::forbidden, why};
    co_return ready.error();
  }
  const Result<void> merged = merge_kubeconfig(desk, settings, asked);
  const double seconds = std::chrono::duration<double>(env.clock->now() - began).count();
  std::printf("Cluster \"%s\" is ready: %lld node%s, after %.2f s.\n", desk.name().c_str(),
              static_cast<long long>(settings.nodes), settings.nodes == 1 ? "" : "s", seconds);
  if (fresh) std::fputs(what_is_lost().c_str(), stdout);
  if (!merged) {
    std::printf("%s\nUse it with: export KUBECONFIG=%s\n", merged.error().message.c_str(),
                desk.kubeconfig().c_str());
  } else {
    print_way_on(desk, settings);
  }
  co_return Result<void>();
}

// --- ls

const char* state_of(const Desk& desk) {
  const pid_t keeper = desk.keeper();
  if (keeper == 0) return "stopped";
  const std::vector<pid_t> tree = process_tree(keeper);
  return tree.size() > 1 && is_stopped(tree[1]) ? "paused" : "running";
}

std::string ports_of(const Desk& desk) {
  std::ifstream in(desk.file("ports"));
  std::string out;
  std::string service;
  std::string address;
  while (in >> service >> address) out += (out.empty() ? "" : ", ") + address + "=" + service;
  return out.empty() ? "-" : out;
}

int list_clusters() {
  const std::vector<Desk> all = Desk::all();
  if (all.empty()) {
    std::printf("No clusters. Make one: skiff up\n");
    return 0;
  }
  std::printf("%-16s %-8s %-5s %-26s %-20s %s\n", "NAME", "STATUS", "NODES", "SERVER", "CONTEXT",
              "PORTS");
  for (const Desk& desk : all) {
    const auto s = desk.settings();
    if (!s) continue;
    const std::string server = "https://" + s->address + ":" + std::to_string(s->port);
    const bool runs = desk.keeper() != 0;
    std::printf("%-16s %-8s %-5lld %-26s %-20s %s\n", desk.name().c_str(), state_of(desk),
                static_cast<long long>(s->nodes), server.c_str(), desk.context().c_str(),
                runs ? ports_of(desk).c_str() : "-");
  }
  return 0;
}

// --- pause, resume, down

// Stops or continues every process of the cluster. Stopped processes use no CPU.
Result<void> signal_inside(const Desk& desk, int number) {
  const pid_t keeper = desk.keeper();
  if (keeper == 0) {
    return Error{Code::bad_request, "the cluster \"" + desk.name() + "\" does not run: skiff up " +
                                        desk.name() + " starts it"};
  }
  std::set<pid_t> told;
  for (bool more = true; more;) {  // a process may have forked meanwhile
    more = false;
    const std::vector<pid_t> tree = process_tree(keeper);
    for (std::size_t i = 1; i < tree.size(); ++i) {
      if (!told.insert(tree[i]).second) continue;
      more = true;
      if (::kill(tree[i], number) != 0 && errno != ESRCH) {
        return errno_error(errno, "cannot signal process " + std::to_string(tree[i]));
      }
    }
  }
  return {};
}

Result<void> down(const Desk& desk) {
  SKIFF_TRY(const DeskSettings settings, desk.settings());
  const pid_t keeper = desk.keeper();
  if (keeper != 0) {
    ::kill(keeper, SIGTERM);
    constexpr int kTries = 2000;
    constexpr useconds_t kPause = 5'000;
    for (int i = 0; desk.keeper() != 0; ++i) {
      if (i == kTries) return Error{Code::timeout, "its keeper does not end"};
      ::usleep(kPause);
    }
  }
  SKIFF_CHECK(remove_files(desk));
  if (settings.kubeconfig.empty() || ::access(settings.kubeconfig.c_str(), F_OK) != 0) return {};
  bool empty = false;
  SKIFF_CHECK(kubectl::change_kubeconfig(settings.kubeconfig, [&](Value& config) {
    const bool changed = kubectl::remove_context(config, desk.context(), settings.previous_context);
    empty = config["contexts"].empty() && config["clusters"].empty() && config["users"].empty();
    return changed;
  }));
  if (!empty || !settings.made_kubeconfig) return {};
  std::error_code ec;  // and the directory, where nothing else is in it
  fs::remove(settings.kubeconfig, ec);
  fs::remove(fs::path(settings.kubeconfig).parent_path(), ec);
  return {};
}

// Parses [NAME]; -1: go on.
int parse(kubectl::Flags& flags, UpArguments& asked, const std::vector<std::string>& args,
          const char* command, const char* usage) {
  flags.add("help", &asked.help, "", "show this", 'h');
  auto rest = flags.parse(args);
  if (!rest) {
    std::fprintf(stderr, "skiff %s: %s\n", command, rest.error().message.c_str());
    return 1;
  }
  if (asked.help) {
    std::printf("%s\nFlags:\n%s", usage, flags.help().c_str());
    return 0;
  }
  if (!rest->empty() && !rest->front().starts_with('-')) {
    asked.name = rest->front();
    rest->erase(rest->begin());
  }
  asked.server_flags = std::move(*rest);
  return -1;
}

// pause, resume and down: the same for one cluster or for all.
int for_each(const char* command, const char* usage, const std::vector<std::string>& args,
             const char* done, Result<void> (*change)(const Desk& desk)) {
  UpArguments asked;
  kubectl::Flags flags;
  flags.add("all", &asked.all, "", "every cluster of skiff ls", 'a');
  if (const int code = parse(flags, asked, args, command, usage); code >= 0) return code;
  std::vector<Desk> desks;
  if (asked.all) {
    desks = Desk::all();
  } else if (const auto one = Desk::named(asked.name)) {
    desks.push_back(*one);
  } else {
    std::fprintf(stderr, "skiff %s: %s\n", command, one.error().message.c_str());
    return 1;
  }
  int code = 0;
  for (const Desk& desk : desks) {
    const auto known = desk.settings();
    const Result<void> changed = known ? change(desk) : known.error();
    if (changed) {
      std::printf("Cluster \"%s\" %s.\n", desk.name().c_str(), done);
      continue;
    }
    std::fprintf(stderr, "skiff %s: %s\n", command, changed.error().message.c_str());
    code = 1;
  }
  return code;
}

}  // namespace

int up_main(std::vector<std::string> args) {
  UpArguments asked;
  kubectl::Flags flags;
  flags.add("nodes", &asked.nodes, "N", "how many (default 1); more can be added later", 'n');
  flags.add("sim-nodes", &asked.simulated_nodes, "N",
            "so many more that are only simulated, to try a manifest on");
  flags.add("port", &asked.port, "PORT", "of the API (default: the first free one from 6443 on)");
  flags.add("address", &asked.address, "ADDR",
            "where the API and node ports listen (default 127.0.0.1)");
  flags.add("kubeconfig", &asked.kubeconfig, "FILE",
            "gets the context (default: $KUBECONFIG, else ~/.kube/config)");
  const int code = parse(flags, asked, args, "up",
                         "usage: skiff up [NAME] [FLAGS] [-- FLAGS OF skiff server]\n\n"
                         "A cluster on this machine, in the background, in namespaces of its own. "
                         "skiff down removes it.\n");
  if (code >= 0) return code;
  if (asked.simulated_nodes > 0) {
    asked.server_flags.push_back("--sim-nodes=" + std::to_string(asked.simulated_nodes));
  }
  return run_command("up", [asked](Env env) { return up(env, asked); });
}

int ls_main(std::vector<std::string> args) {
  UpArguments asked;
  kubectl::Flags flags;
  const int code =
      parse(flags, asked, args, "ls", "usage: skiff ls      the clusters of skiff up\n");
  return code >= 0 ? code : list_clusters();
}

int pause_main(std::vector<std::string> args) {
  return for_each("pause",
                  "usage: skiff pause [NAME]      it uses no processor until skiff resume\n", args,
                  "is paused", [](const Desk& d) { return signal_inside(d, SIGSTOP); });
}

int resume_main(std::vector<std::string> args) {
  return for_each("resume",
                  "usage: skiff resume [NAME]      goes on where skiff pause stopped it\n", args,
                  "goes on", [](const Desk& d) { return signal_inside(d, SIGCONT); });
}

int down_main(std::vector<std::string> args) {
  return for_each("down", "usage: skiff down [NAME]      removes a cluster and everything in it\n",
                  args, "is gone", down);
}

}  // namespace skiff::app
