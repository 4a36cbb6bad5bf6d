// A seeded simulation of the controllers and scheduler. Users make changes while the process
// crashes after writes, loses writes and sees delayed events. Afterwards the cluster must converge
// to a correct state (invariants.hpp), in which a restarted process has nothing to do.
#include <fmt/format.h>

#include <charconv>
#include <cstdio>
#include <cstring>

#include "faults.hpp"
#include "invariants.hpp"
#include "skiff/base/log.hpp"
#include "user.hpp"

namespace skiff::sim {
namespace {

constexpr std::string_view kUsage = R"(usage: control [FLAGS]
  --seed N       the first seed (1)
  --seeds N      how many (1)
  --changes N    of what people want, in each (60)
  --log          what the controllers complain of
)";

struct Flags {
  std::uint64_t seed = 1;
  std::uint64_t seeds = 1;
  std::uint64_t changes = 60;
  bool log = false;
};

// What a metrics server would say: every pod of the namespace works as hard as it was asked to.
Task<Result<api::Value>> measure(app::Cluster** cluster, std::string path) {
  constexpr std::string_view kBefore = "/apis/metrics.k8s.io/v1beta1/namespaces/";
  if (!path.starts_with(kBefore)) co_return Error{Code::not_found, "nobody serves " + path};
  const std::string ns =
      path.substr(kBefore.size(), path.find('/', kBefore.size()) - kBefore.size());
  client::Ref pods = client::resources::kPods.in(ns);
  client::ListOptions all;
  const auto list = co_await (*cluster)->client().list(std::move(pods), std::move(all));
  if (!list) co_return list.error();
  api::Value out = api::Value::object();
  for (const api::ObjectPtr& pod : list->items) {
    api::Value usage = api::Value::object({{"name", "c"}});
    usage.member("usage").set("cpu", "100m");
    api::Value item =
        api::Value::object({{"metadata", api::Value::object({{"name", pod->name()}})}});
    item.set("timestamp", format_time((*cluster)->env().clock->wall()));
    item.set("window", "30s");
    item.member("containers").push_back(std::move(usage));
    out.member("items").push_back(std::move(item));
  }
  co_return out;
}

class Run {
 public:
  Run(std::uint64_t seed, std::uint64_t changes)
      : random_(seed * 3), faults_(seed * 5), changes_(changes), cluster_(options(seed)) {
    there_ = &cluster_;
    faults_.set_clock(cluster_.env().clock);
  }

  std::vector<std::string> play() {
    User user(cluster_, random_.next());
    faults_.set_on(true);
    user.begin();
    for (std::uint64_t i = 0; i < changes_; ++i) {
      user.change();
      pass(pause());
      // While nobody is there, people go on.
      if (faults_.dead() && random_.below(3) != 0) restart();
    }
    user.end();
    faults_.set_on(false);
    if (faults_.dead()) restart();
    if (!rest()) return {"it does not come to rest: " + faults_.last_write()};
    std::vector<std::string> wrong = evaluate(cluster_);
    const std::uint64_t before = faults_.all_writes();
    restart();
    cluster_.run_for(2min);
    if (faults_.all_writes() != before) {
      wrong.push_back("a new process finds something to do: " + faults_.last_write());
    }
    return wrong;
  }

  const Faults& faults() const { return faults_; }
  Duration length() const { return cluster_.env().clock->now().time_since_epoch(); }

 private:
  app::ClusterOptions options(std::uint64_t seed) {
    app::ClusterOptions out;
    out.nodes = 4;
    out.seed = seed;
    simulated::Rule jobs;
    jobs.selector = *api::LabelSelector::parse("batch.kubernetes.io/job-name");
    jobs.runs = simulated::DurationRange{1s, 20s};
    jobs.fails = 0.1;
    out.pods.push_back(std::move(jobs));
    out.controllers.ca_pem = "CA";
    out.controllers.cluster_cidr = "10.42.0.0/16";
    out.controllers.cluster_dns = "10.96.0.10";
    out.controllers.read_api = [this](std::string path, controllers::ApiQuery) {
      return measure(&there_, std::move(path));
    };
    out.between = [this](client::Client& api, const std::string& who) {
      return faults_.between(api, who);
    };
    return out;
  }

  // Most changes follow each other at once; now and then enough time passes for a node to be given
  // up.
  Duration pause() {
    if (random_.below(15) == 0) return std::chrono::minutes(1 + random_.below(8));
    return std::chrono::milliseconds(random_.below(3) == 0 ? random_.below(20'000)
                                                           : random_.below(300));
  }

  void pass(Duration time) {
    const bool alone = faults_.dead();
    cluster_.run_until([&] { return !alone && faults_.dead(); }, time);
  }

  void restart() {
    faults_.revive();
    cluster_.restart_controllers();
  }

  // Until nobody has written for a while: longer than anything waits that is tried again.
  bool rest() {
    for (int i = 0; i < 20; ++i) {
      const std::uint64_t before = faults_.all_writes();
      cluster_.run_for(11min);
      if (faults_.all_writes() == before) return true;
    }
    return false;
  }

  SeededRandom random_;
  Faults faults_;
  std::uint64_t changes_;
  app::Cluster* there_ = nullptr;
  app::Cluster cluster_;
};

bool parse(int argc, char** argv, Flags& flags) {
  for (int i = 1; i < argc; ++i) {
    const std::string_view name = argv[i];
    if (name == "--log") {
      flags.log = true;
      continue;
    }
    std::uint64_t* number = name == "--seed"      ? &flags.seed
                            : name == "--seeds"   ? &flags.seeds
                            : name == "--changes" ? &flags.changes
                                                  : nullptr;
    if (!number || ++i >= argc) return false;
    const char* end = argv[i] + std::strlen(argv[i]);
    if (std::from_chars(argv[i], end, *number).ec != std::errc()) return false;
  }
  return true;
}

int run_all(const Flags& flags) {
  std::map<std::string, std::uint64_t> writes;
  std::map<std::string, std::uint64_t> deaths;
  std::uint64_t failed = 0;
  Duration time{};
  for (std::uint64_t i = 0; i < flags.seeds; ++i) {
    Run run(flags.seed + i, flags.changes);
    const std::vector<std::string> wrong = run.play();
    failed += wrong.empty() ? 0 : 1;
    time += run.length();
    for (const auto& [who, count] : run.faults().writes()) writes[who] += count;
    for (const auto& [who, count] : run.faults().deaths()) deaths[who] += count;
    if (wrong.empty()) continue;
    fmt::print("seed {} FAILED\n", flags.seed + i);
    for (const std::string& line : wrong) fmt::print("  {}\n", line);
    std::fflush(stdout);
  }
  const double hours = std::chrono::duration<double, std::ratio<3600>>(time).count();
  fmt::print("{} seeds, {} failed, {:.1f} virtual hours\n", flags.seeds, failed, hours);
  fmt::print("{:<45}{:>8}{:>8}\n", "", "writes", "killed");
  for (const auto& [who, count] : writes) fmt::print("{:<45}{:>8}{:>8}\n", who, count, deaths[who]);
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
  skiff::log::set_level(flags.log ? skiff::log::Level::warn : skiff::log::Level::off);
  return skiff::sim::run_all(flags);
}
