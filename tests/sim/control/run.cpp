#include "run.hpp"

#include <fmt/format.h>

#include <filesystem>

#include "access.hpp"
#include "invariants.hpp"
#include "process.hpp"
#include "skiff/api/client/reconcile.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "sockets.hpp"
#include "user.hpp"

namespace skiff::sim {
namespace {

namespace fs = std::filesystem;

// After a fault, a node has this long to renew its credentials and its tunnels.
constexpr Duration kRecovery = 2min;

enum class Fault : std::uint8_t {
  crash_controllers,
  partition_controllers,
  restart_everything,
  restart_kubelet,
  reboot,
  partition_node,
  kill_sandbox,
  runtime_errors,
  csi_errors,
  disk_errors,
  clock_step,
  node_clock_step,
  long_suspend,
  move_node,
};
constexpr const char* kFaultNames[] = {"crash_controllers",
                                       "partition_controllers",
                                       "restart_everything",
                                       "restart_kubelet",
                                       "reboot",
                                       "partition_node",
                                       "kill_sandbox",
                                       "runtime_errors",
                                       "csi_errors",
                                       "disk_errors",
                                       "clock_step",
                                       "node_clock_step",
                                       "long_suspend",
                                       "move_node"};

// Counts that must return to their first values when the cluster is empty again.
using Inventory = std::map<std::string, std::int64_t>;

class Run {
 public:
  explicit Run(const RunOptions& options)
      : options_(options),
        rng_(options.seed),
        cluster_(rng_.seed(), options.directory, options.identity, options.trace),
        user_(cluster_, rng_.seed()),
        access_(cluster_, rng_.seed()) {}

  RunResult run() {
    log::set_clock(cluster_.env.clock);
    cluster_.run_for(1min);
    Inventory empty = inventory();
    std::erase_if(
        empty, [](const auto& item) { return item.first.find("/node-csr-") != std::string::npos; });
    access_.check_credentials();
    for (const auto& machine : cluster_.machines) first_links_.push_back(machine->link);
    idle_wake_ups_ = count_wake_ups();
    start_faults();
    user_.begin();
    for (std::uint64_t i = 0; i < options_.changes; ++i) {
      inject_fault();
      advance(pause());
    }
    if (options_.year) advance_a_year();
    stop_faults();
    // Broken workloads outlive their tokens.
    advance_coalesced(8);
    check_wake_ups(40);
    access_.check_nodes_respond();
    if (options_.year || long_suspends_ > 0) access_.check_renewed();
    user_.repair();
    converge();
    check_wake_ups(15);
    if (rng_.percent(50)) check_restart();
    user_.delete_all();
    check_empty(empty);
    return {cluster_.monitor.hash(), cluster_.monitor.writes(), faults_injected_,
            cluster_.now().time_since_epoch()};
  }

 private:
  void require_none(const std::vector<std::string>& violations) {
    if (!violations.empty()) abandon_run(join(violations, "\n  "));
  }

  // Each run enables a random subset, which gives more varied runs than enabling all.
  void start_faults() {
    for (std::size_t i = 0; i < std::size(kFaultNames); ++i) {
      if (rng_.percent(40)) faults_.push_back(static_cast<Fault>(i));
    }
    for (Process* process : cluster_.processes()) {
      process->api_faults.lossy_requests = rng_.percent(60);
      process->api_faults.lossy_watches = rng_.percent(60);
    }
    set_file_faults([this](std::string_view path) {
      // The kubelet tries only once to remove a pod's logs, and again when it restarts.
      if (path.find("logs/") != path.npos || path.ends_with(".log")) return false;
      for (const auto& machine : cluster_.machines) {
        if (cluster_.now() >= machine->disk_failing_until) continue;
        if (path.starts_with(machine->directory)) return rng_.percent(30);
      }
      return false;
    });
  }

  void stop_faults() {
    cluster_.monitor.note("the faults end");
    for (Process* process : cluster_.processes()) {
      process->api_faults.lossy_requests = process->api_faults.lossy_watches = false;
      process->api_faults.partitioned_until = {};
      process->api_faults.cancel_crash();
    }
    for (const auto& machine : cluster_.machines) {
      machine->runtime_faults.failing_until = machine->csi_faults.failing_until = {};
      machine->disk_failing_until = {};
    }
    // Wake-ups and connections are compared with those at the start, and depend on the links.
    for (std::size_t i = 0; i < first_links_.size(); ++i) {
      cluster_.machines[i]->link = first_links_[i];
      cluster_.machines[i]->set_routes(false);
    }
    restart_stopped(100);
    disturbed_until_ = std::min(disturbed_until_, cluster_.now());
  }

  void inject_fault() {
    user_.change();
    if (rng_.percent(5)) access_.use_tunnels(1 + rng_.below(6));
    cluster_.run_for(rng_.up_to(300ms));
    if (faults_.empty() || !rng_.percent(40)) return;
    ++faults_injected_;
    inject(faults_[rng_.below(faults_.size())]);
  }

  void inject(Fault fault) {
    Machine& machine = *cluster_.machines[rng_.below(cluster_.machines.size())];
    const Duration length = rng_.up_to(rng_.percent(20) ? 600s : 40s);
    const TimePoint until = cluster_.now() + length;
    cluster_.monitor.note(fmt::format("fault {} {} {}s", kFaultNames[static_cast<int>(fault)],
                                      machine.clock.name(), length / 1s));
    disturbed_until_ = std::max(disturbed_until_, until);
    switch (fault) {
      case Fault::crash_controllers:
        return cluster_.controllers->api_faults.plan_crash();
      case Fault::partition_controllers:
        cluster_.controllers->api_faults.partitioned_until = until;
        return;
      case Fault::restart_everything:
        cluster_.stop_all();
        return cluster_.start_all();
      case Fault::restart_kubelet:
        return cluster_.stop(machine);
      case Fault::reboot:
        cluster_.stop(machine);
        return machine.reboot();
      case Fault::partition_node:
        return partition(machine, until);
      case Fault::kill_sandbox:
        return machine.containers.kill_a_sandbox();
      case Fault::runtime_errors:
        machine.runtime_faults.failing_until = until;
        return;
      case Fault::csi_errors:
        machine.csi_faults.failing_until = until;
        return;
      case Fault::disk_errors:
        machine.disk_failing_until = until;
        return;
      case Fault::clock_step:
        return step_clock();
      case Fault::node_clock_step:
        return step_clock_of(machine);
      case Fault::long_suspend:
        return suspend();
      case Fault::move_node:
        machine.link = static_cast<Link>(rng_.below(3));
        return machine.set_routes(machine.api_faults.partitioned());
    }
  }

  void partition(Machine& machine, TimePoint until) {
    machine.api_faults.partitioned_until = until;
    machine.set_routes(true);
    cluster_.requests.spawn("end of a partition", reconnect(&machine, until));
  }

  static Task<void> reconnect(Machine* machine, TimePoint when) {
    co_await machine->host_clock.sleep_until(when);
    machine->set_routes(machine->api_faults.partitioned());
  }

  // The clock is corrected, steps by up to three days in either direction, or restarts in 1970.
  void step_clock_of(Machine& machine) {
    const Duration errors[] = {0s, rng_.up_to(144h) - 72h,
                               -cluster_.env.clock->wall().time_since_epoch() + 2h};
    machine.clock.set_error(errors[rng_.below(std::size(errors))]);
  }

  // Makes all certificates due for renewal, or lets them expire. The CA's must not.
  void suspend() {
    if (++long_suspends_ > 3) return;
    cluster_.timeline.clock().jump_wall(24h * (rng_.percent(30) ? 300 : 400));
    renewed_by_ = cluster_.now() + kRecovery;
  }

  // A suspend of up to three days, or a new error of up to 25 minutes in either direction.
  void step_clock() {
    Duration step = rng_.up_to(72h);
    if (rng_.percent(70)) {
      const Duration error = rng_.up_to(50min) - 25min;
      step = error - std::exchange(clock_error_, error);
    }
    cluster_.timeline.clock().jump_wall(step);
  }

  void restart_stopped(std::uint64_t probability) {
    for (Process* process : cluster_.processes()) {
      if (process->running && !process->api_faults.crashed()) continue;
      disturbed_until_ = std::max(disturbed_until_, cluster_.now());
      if (!rng_.percent(probability)) continue;
      cluster_.stop(*process);
      cluster_.start(*process);
    }
  }

  // Most changes follow each other at once. Some leave enough time for pods to be evicted.
  Duration pause() {
    if (rng_.percent(4)) return rng_.up_to(8min);
    return rng_.up_to(rng_.percent(33) ? 20'000ms : 300ms);
  }

  void advance(Duration duration) {
    cluster_.run_for(duration);
    restart_stopped(60);
    check_safety();
  }

  // Runs `count` periods with coalesced timers. `act` is called at the start of each.
  void advance_periods(Duration window, Duration period, int count,
                       const std::function<void()>& act) {
    const TimePoint start = cluster_.now();
    const auto run_until = [this](TimePoint end) {
      cluster_.run_for(std::max(end - cluster_.now(), Duration()));
    };
    cluster_.timeline.coalesce(window, period, count);
    for (int i = 0; i < count; ++i) {
      if (act) act();
      run_until(start + i * period + window);
      check_safety();
      // No timer fires in the gap, so it does not count as time for a renewal.
      if (cluster_.now() < renewed_by_) renewed_by_ += period - window;
      run_until(start + (i + 1) * period + 2s);
    }
  }

  // The gaps are shorter than the two minutes that a token has left when it is due for renewal.
  void advance_coalesced(int periods) { advance_periods(10s, 100s, periods, nullptr); }

  void advance_a_year() {
    advance_periods(40s, 59h, 152, [this] {
      restart_stopped(100);
      if (rng_.percent(30)) inject_fault();
    });
    // Tokens have expired in the last gap.
    disturbed_until_ = std::max(disturbed_until_, cluster_.now());
  }

  void check_safety() {
    if (cluster_.metrics.counter(client::kMissedWakeUpsMetric, "").value() > 0)
      abandon_run("missed wake-up: a periodic check found work; the trace names the key");
    require_none(cluster_.monitor.violations());
    if (cluster_.now() < std::max(disturbed_until_ + kRecovery, renewed_by_)) return;
    access_.check_credentials();
    // TLS handshakes are expensive, so this is only a sample, and only after something has
    // happened.
    if (std::exchange(checked_after_, disturbed_until_) != disturbed_until_)
      access_.check_nodes_respond();
  }

  // Wake-ups in two minutes of exact time, by process.
  Inventory count_wake_ups() {
    Inventory counts;
    for (Process* p : cluster_.processes()) counts[p->clock.name()] -= p->clock.wake_ups();
    cluster_.run_for(2min);
    for (Process* p : cluster_.processes()) counts[p->clock.name()] += p->clock.wake_ups();
    return counts;
  }

  // `per_pod`: wake-ups per minute that each pod may add to those of an empty cluster.
  void check_wake_ups(std::int64_t per_pod) {
    constexpr std::int64_t kSlack = 6;  // timers with a longer period than the measurement
    std::int64_t pods = std::ssize(cluster_.list(client::resources::kPods));
    if (per_pod > 0) ++pods;  // for autoscalers and for additional nodes
    for (const auto& [name, count] : count_wake_ups()) {
      const std::int64_t limit = idle_wake_ups_[name] + kSlack + 2 * per_pod * pods;
      if (count <= limit) continue;
      abandon_run(fmt::format("wake-ups: {} woke up {} times in two minutes; the limit is {}", name,
                              count, limit));
    }
    check_safety();
  }

  // Waits until the state is correct and nothing has been written for longer than any back-off.
  void converge() {
    cluster_.monitor.note("converge");
    constexpr Duration kQuiet = 19min;
    const TimePoint deadline = cluster_.now() + 3h;
    do {
      if (cluster_.now() > deadline) {
        abandon_run("writes: they do not stop; the last is " + cluster_.monitor.last_write());
      }
      advance_coalesced(3);
    } while (cluster_.now() < cluster_.monitor.last_write_time() + kQuiet);
    require_none(check_convergence(cluster_));
  }

  // A write after a restart shows that a component had missed a change.
  void check_restart() {
    const std::int64_t before = cluster_.monitor.writes();
    cluster_.stop(*cluster_.controllers);
    for (const auto& machine : cluster_.machines) cluster_.stop(*machine);
    cluster_.start_all();
    cluster_.run_for(30s);
    if (cluster_.monitor.writes() == before) return;
    abandon_run("restart: a new process wrote " + cluster_.monitor.last_write());
  }

  Inventory inventory() {
    Inventory out;
    const store::Page page = cluster_.store->range(store::Range::prefix("/")).value();
    for (const store::ItemPtr& item : page.items) {
      if (item->key.starts_with("/skiff/counters/")) continue;  // permanent, and bounded in number
      if (item->key.find("/events/") == std::string::npos) ++out["key " + item->key];
    }
    for (Process* p : cluster_.processes()) {
      out["watches of " + p->clock.name()] = p->api_faults.open_watches();
    }
    for (const auto& machine : cluster_.machines) {
      // The files of a pod or a volume have its UID in their path.
      for (const auto& entry : fs::recursive_directory_iterator(machine->directory)) {
        const std::string name = entry.path().filename();
        if (std::ranges::count(name, '-') >= 4) ++out["file " + entry.path().string()];
      }
    }
    const fs::directory_iterator descriptors("/proc/self/fd");
    out["descriptors"] = std::distance(begin(descriptors), end(descriptors));
    for (const TcpSocket& socket : tcp_sockets()) {
      --out["descriptors"];  // connections come and go
      if (socket.listening) ++out["listeners on " + socket.address];
    }
    return out;
  }

  // Stops every process, and returns the heap blocks that each held.
  std::map<std::string, std::map<std::uintptr_t, std::int64_t>> blocks_by_process() {
    std::map<std::string, std::map<std::uintptr_t, std::int64_t>> out;
    const std::vector<Process*> all = cluster_.processes();
    for (auto it = all.rbegin(); it != all.rend(); ++it) {
      if (*it == cluster_.api_server.get()) access_.check_tunnels_close();
      cluster_.monitor.poll();
      out[(*it)->clock.name()] = count_freed_blocks([&] { cluster_.stop(**it); });
    }
    return out;
  }

  // This covers every table at once: a process may hold little more than a new one does.
  void check_heap() {
    auto used = blocks_by_process();
    cluster_.start_all();
    advance_periods(10s, 35min, 2, nullptr);
    cluster_.run_for(10s);
    for (const auto& [name, fresh] : blocks_by_process()) {
      std::map<std::uintptr_t, std::int64_t>& excess = used[name];
      for (const auto& [address, count] : fresh) excess[address] -= count;
      std::int64_t total = 0;
      std::string sites;
      for (const auto& [address, count] : excess) {
        total += count;
        if (address != 0 && count >= 3) sites += fmt::format(" {:#x}:{}", address, count);
      }
      const std::string report = fmt::format(
          "{} holds {} more heap blocks than a new process; freed at{}", name, total, sites);
      cluster_.monitor.note(report);
      if (total > options_.heap_slack) cluster_.monitor.violation("leak: " + report);
    }
    require_none(cluster_.monitor.violations());
  }

  void check_empty(Inventory first) {
    cluster_.monitor.note("everything is deleted");
    cluster_.run_for(1min);
    advance_periods(10s, 15min, 10, nullptr);  // Events expire
    cluster_.run_for(10s);
    std::vector<std::string> leaks = check_convergence(cluster_);
    Inventory last = inventory();
    for (const auto& [name, count] : first) last[name] += 0;
    for (const auto& [name, count] : last) {
      if (count == first[name]) continue;
      leaks.push_back(fmt::format("leak: {}: {}, at first {}", name, count, first[name]));
    }
    for (const api::ObjectPtr& event : cluster_.list(client::resources::kEvents)) {
      leaks.push_back("leak: Event " + event->name());
    }
    require_none(leaks);
    check_wake_ups(0);
    check_heap();
  }

  const RunOptions& options_;
  Rng rng_;
  SimCluster cluster_;
  User user_;
  AccessChecker access_;
  std::vector<Link> first_links_;
  int long_suspends_ = 0;
  TimePoint checked_after_{};
  std::vector<Fault> faults_;
  std::int64_t faults_injected_ = 0;
  TimePoint disturbed_until_{};
  TimePoint renewed_by_{};  // the certificates that expired in the last suspend
  Duration clock_error_{};
  Inventory idle_wake_ups_;
};

}  // namespace

RunResult run_seed(const RunOptions& options) { return (new Run(options))->run(); }

}  // namespace skiff::sim
