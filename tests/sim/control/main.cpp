// Deterministic simulation of a whole cluster: docs/internals/simulation.md. Each seed runs in a
// process of its own, so that a crash or an endless loop fails that seed only.
#include <fmt/format.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdio>
#include <cstring>
#include <filesystem>

#include "cluster.hpp"
#include "run.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::sim {
namespace {

namespace fs = std::filesystem;

constexpr std::string_view kUsage = R"(usage: control [FLAGS]
  --seed N      the first seed (default 1); every 50th seed spans more than a year
  --seeds N     number of seeds (default 1)
  --changes N   changes by the user in each run (default 40)
  --slack N     heap blocks that a process may keep in an empty cluster (default 500)
  --twice       run each seed twice, and fail if the runs differ
  --trace       print every change, fault and warning
)";

struct Flags {
  std::int64_t seed = 1;
  std::int64_t seeds = 1;
  std::int64_t changes = 40;
  std::int64_t slack = 500;
  bool twice = false;
  bool trace = false;
};

bool parse(int argc, char** argv, Flags& flags) {
  const std::map<std::string_view, bool*> switches{{"--twice", &flags.twice},
                                                   {"--trace", &flags.trace}};
  const std::map<std::string_view, std::int64_t*> numbers{{"--slack", &flags.slack},
                                                          {"--seed", &flags.seed},
                                                          {"--seeds", &flags.seeds},
                                                          {"--changes", &flags.changes}};
  for (int i = 1; i < argc; ++i) {
    const std::string_view name = argv[i];
    if (switches.contains(name)) {
      *switches.at(name) = true;
      continue;
    }
    if (!numbers.contains(name) || ++i == argc) return false;
    *numbers.at(name) = parse_integer(argv[i]).value_or(-1);
    if (*numbers.at(name) < 0) return false;
  }
  return true;
}

// `shared` is memory that the child process can write. Returns nothing if the run failed.
std::optional<RunResult> run_in_child(const RunOptions& options, const std::string& identity,
                                      RunResult* shared) {
#if defined(__SANITIZE_ADDRESS__)
  constexpr rlim_t kMaxCpuSeconds = 1200;
#else
  constexpr rlim_t kMaxCpuSeconds = 120;
#endif
  fs::copy(identity, options.directory, fs::copy_options::recursive);
  std::fflush(stdout);
  const pid_t child = ::fork();
  if (child == 0) {
    const rlimit limit{kMaxCpuSeconds, kMaxCpuSeconds + 1};
    ::setrlimit(RLIMIT_CPU, &limit);
    *shared = run_seed(options);
    std::fflush(stdout);
    std::_Exit(0);
  }
  int status = 1;
  if (child > 0) ::waitpid(child, &status, 0);
  fs::remove_all(options.directory);
  if (WIFSIGNALED(status)) fmt::print("  signal: {}\n", ::strsignal(WTERMSIG(status)));
  return status == 0 ? std::optional(*shared) : std::nullopt;
}

int run_all(const Flags& flags) {
  // On a tmpfs, fsync costs nothing.
  std::string root = ::access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp";
  root += "/skiff-sim-XXXXXX";
  void* shared =
      ::mmap(nullptr, sizeof(RunResult), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  if (shared == MAP_FAILED || ::mkdtemp(root.data()) == nullptr) {
    std::perror("control");
    return 2;
  }
  RunOptions options;
  options.changes = static_cast<std::uint64_t>(flags.changes);
  options.heap_slack = flags.slack;
  options.trace = flags.trace;
  options.directory = root + "/run";
  options.identity = make_identity(root + "/identity");
  const auto run = [&] {
    return run_in_child(options, root + "/identity", static_cast<RunResult*>(shared));
  };
  std::int64_t failed = 0, writes = 0, faults = 0;
  double days = 0;
  for (std::int64_t seed = flags.seed; seed < flags.seed + flags.seeds; ++seed) {
    options.seed = static_cast<std::uint64_t>(seed);
    options.year = seed % 50 == 0;
    std::optional<RunResult> result = run();
    if (result && flags.twice && run().value_or(RunResult()).hash != result->hash) {
      fmt::print("  replay: the second run differs\n");
      result.reset();
    }
    if (!result) {
      fmt::print("seed {} FAILED\n", seed);
      ++failed;
      continue;
    }
    writes += result->writes;
    faults += result->faults;
    days += std::chrono::duration<double>(result->length) / 24h;
  }
  fs::remove_all(root);
  fmt::print("{} seeds, {} failed; {:.1f} virtual days, {} faults, {} writes\n", flags.seeds,
             failed, days, faults, writes);
  return failed == 0 ? 0 : 1;
}

}  // namespace
}  // namespace skiff::sim

int main(int argc, char** argv) {
  skiff::sim::Flags flags;
  if (!skiff::sim::parse(argc, argv, flags)) {
    fmt::print(stderr, "{}", skiff::sim::kUsage);
    return 2;
  }
  skiff::log::set_level(flags.trace ? skiff::log::Level::warn : skiff::log::Level::off);
  skiff::log::set_sink([](std::string_view line) { fmt::print("{}\n", line); });
  return skiff::sim::run_all(flags);
}
