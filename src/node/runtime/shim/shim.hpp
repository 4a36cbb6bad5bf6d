// The shim's process: one thread around epoll, written against plain system calls because every
// page it touches stays resident for as long as the pod lives.
#pragma once

#include <sys/epoll.h>

#include <csignal>
#include <cstdint>
#include <list>
#include <memory>
#include <string>
#include <vector>

#include "protocol.hpp"
#include "shim/late_fork.hpp"
#include "shim/log_file.hpp"
#include "shim/log_splitter.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::runtime::shim {

std::int64_t wall_nanoseconds() noexcept;
std::int64_t monotonic_nanoseconds() noexcept;

// Forks the first process of a pod's shared PID namespace, which keeps it alive and reaps orphans,
// and waits until it is confined. `directory` is the sandbox's. `userns` is the pin of the user
// namespace that is to own the PID namespace. If it is "", the process's mount namespace has the
// PID namespace's procfs at /proc. Returns the PID or a negative errno.
pid_t start_pause(const std::string& directory, const std::string& userns);

class Watcher {
 public:
  virtual ~Watcher() = default;
  virtual void ready() = 0;
};

class Loop {
 public:
  Loop();
  // `events` are those of epoll. Errors and hang-ups are always reported.
  void watch(int fd, Watcher& watcher, std::uint32_t events = EPOLLIN);
  void change(int fd, Watcher& watcher, std::uint32_t events);
  void forget(int fd);
  // Waits for one event, at most until `deadline` (monotonic nanoseconds; 0: no limit).
  void run_once(std::int64_t deadline);

 private:
  UniqueFd epoll_;
};

class Shim;
struct Container;
struct Exec;

// One connection from skiff.
class Client final : public Watcher {
 public:
  Client(Shim& shim, UniqueFd fd) : shim_(shim), fd_(std::move(fd)) {}
  void ready() override;
  // Queues a frame. A client that does not read is disconnected.
  void send(std::string frame, std::vector<UniqueFd> descriptors = {});
  void flush();
  void fail(std::uint64_t request, std::string_view message, int exit_code = 0);
  void ok(std::uint64_t request) { send(protocol::Frame(protocol::Type::ok, request).finish()); }
  bool dead() const noexcept { return dead_; }
  int fd() const noexcept { return fd_.get(); }

 private:
  static constexpr std::size_t max_queued = 4U << 20U;

  Shim& shim_;
  UniqueFd fd_;
  protocol::Connection connection_;
  bool dead_ = false;
  bool wants_write_ = false;  // waits for the socket to become writable
};

// The status that a child reports before exec.
class Report final : public Watcher {
 public:
  Report(Shim& shim, UniqueFd fd, Container* container, Exec* exec)
      : shim_(shim), fd_(std::move(fd)), container_(container), exec_(exec) {}
  void ready() override { drain(); }
  // Reads the available messages. Calls Shim::launched or Shim::launch_failed once the other end is
  // closed, or in any case if the process has `exited`: its creator in a late fork may still hold
  // that end.
  void drain(bool exited = false);
  int fd() const noexcept { return fd_.get(); }

 private:
  Shim& shim_;
  UniqueFd fd_;
  Container* container_;
  Exec* exec_;
  bool about_to_exec_ = false;
  std::string failure_;
};

// The read end of an output of an exec, which is never read. It keeps the writers from getting
// SIGPIPE when their client or skiff goes away; as in containerd, they block once the pipe is full.
// Removes itself from `owner` when the last writer has closed the pipe.
class HeldPipe final : public Watcher {
 public:
  HeldPipe(Loop& loop, UniqueFd fd, std::list<HeldPipe>& owner);
  ~HeldPipe() override { loop_.forget(fd_.get()); }
  void ready() override;

 private:
  Loop& loop_;
  UniqueFd fd_;
  std::list<HeldPipe>& owner_;
};

class Output;

// The pipe to a client that is attached to an Output.
class Sink final : public Watcher {
 public:
  Sink(Loop& loop, Output& source, UniqueFd fd);
  // Enlarges the pipe for what is still pending.
  ~Sink() override;
  void ready() override;
  // Keeps what does not fit into the pipe. Returns false if the client is gone.
  bool write(std::string_view data);
  bool full() const noexcept { return !pending_.empty(); }

 private:
  Loop& loop_;
  Output& source_;
  UniqueFd fd_;
  std::string pending_;
};

// One of a container's output streams. As in containerd, it is not read while an attached client
// is behind, so that the client loses nothing.
class Output final : public Watcher {
 public:
  Output(Shim& shim, Container& container, UniqueFd fd, std::string_view stream)
      : shim_(shim), container_(container), fd_(std::move(fd)), splitter_(stream) {}
  void ready() override { read_some(); }
  // Reads everything that is in the pipe now.
  void drain();
  bool read_some();  // false at EOF, or if the read would block
  void close();
  int fd() const noexcept { return fd_.get(); }
  void attach(UniqueFd pipe);
  // Removes `gone`, if any, and pauses or resumes reading as the other sinks require.
  void update_sinks(const Sink* gone = nullptr);

 private:
  void deliver(std::string_view data);
  Shim& shim_;
  Container& container_;
  UniqueFd fd_;
  LogSplitter splitter_;
  std::list<Sink> sinks_;
  bool paused_ = false;
};

struct Container {
  std::string id;
  std::string directory;
  std::string oom_file;
  std::uint64_t flags = 0;
  protocol::State state = protocol::State::starting;
  pid_t pid = 0;
  std::int64_t started_at = 0;
  std::int64_t finished_at = 0;
  int exit_code = 0;
  int signal = 0;
  bool oom = false;
  std::string message;
  std::int64_t kill_at = 0;  // monotonic; 0: not being stopped
  std::unique_ptr<LogFile> log;
  std::unique_ptr<Output> out, err;
  std::unique_ptr<Report> report;
  std::unique_ptr<LateFork> late_fork;  // until `pid` is that of the program
  UniqueFd input;                       // the write end of its stdin
  UniqueFd terminal;                    // master
  Client* start_client = nullptr;
  std::uint64_t start_request = 0;
};

struct Exec {
  std::string id;
  Client* client = nullptr;
  std::uint64_t request = 0;
  pid_t pid = 0;
  bool kill_descendants = false;
  std::unique_ptr<Report> report;
  std::unique_ptr<LateFork> late_fork;  // until `pid` is that of the program
  UniqueFd terminal;
};

// The parameters for forking a container process.
struct Launch {
  std::uint64_t clone_flags = 0;
  std::string cgroup_directory;
  std::string pid_namespace;  // to join, as /proc/PID/ns/pid
  std::string_view steps;
  int container_pidfd = -1;  // pidfd of the container that is entered
  int hook_socket = -1;
  int stdio[3] = {-1, -1, -1};  // -1: /dev/null
};

class Shim {
 public:
  Shim(UniqueFd listener, UniqueFd signals, pid_t pause, std::string directory) noexcept;
  // Returns after a shutdown.
  void run();

  Loop& loop() noexcept { return loop_; }
  void handle(Client& client, const protocol::Message& m, std::vector<UniqueFd> descriptors);
  void accept();
  void reap();
  // Switches to the PIDs of the processes that late forks have created.
  void follow_late_forks();
  void launched(Container* container, Exec* exec);
  void launch_failed(Container* container, Exec* exec, const std::string& reason);

 private:
  class Callback final : public Watcher {
   public:
    Callback(Shim& shim, void (Shim::*call)()) : shim_(shim), call_(call) {}
    void ready() override { (shim_.*call_)(); }
    Shim& shim_;
    void (Shim::*call_)();
  };

  void start(Client& client, const protocol::Message& m, std::vector<UniqueFd> descriptors);
  void exec(Client& client, const protocol::Message& m, std::vector<UniqueFd> descriptors);
  void signal(Client& client, const protocol::Message& m);
  void stop(Client& client, const protocol::Message& m);
  void list(Client& client, const protocol::Message& m);
  void remove(Client& client, const protocol::Message& m);
  void attach(Client& client, const protocol::Message& m, std::vector<UniqueFd> descriptors);
  void dial(Client& client, const protocol::Message& m);
  void shut_down(Client& client, const protocol::Message& m);

  // Forks and runs the steps in the child. The pid, or a negative errno.
  pid_t fork_process(const Launch& launch, UniqueFd& report, std::unique_ptr<LateFork>& late_fork);
  [[noreturn]] void run_child(const Launch& launch, int report, LateFork* late_fork);
  void watch_streams(Container& c, UniqueFd out, UniqueFd err);
  void hold_pipe(UniqueFd read_end);
  void handle_exit(Container& c, int status);
  void handle_exit(Exec& e, int status);
  void finish(Container& c);
  static std::string status_frame(const Container& c, protocol::Type type, std::uint64_t request);
  bool write_record(const Container& c, const char* name, bool ended) const;
  void drop_dead_clients();
  void check_deadlines();
  std::int64_t next_deadline() const;
  void kill_all();
  // Once all processes have exited: kills the pause process, removes the socket and returns true.
  bool try_finish_shutdown();
  Container* find(std::string_view id);

  Loop loop_;
  UniqueFd listener_;
  UniqueFd signals_;
  pid_t pause_;
  std::string directory_;
  Callback on_connect_{*this, &Shim::accept};
  Callback on_signal_{*this, &Shim::reap};
  std::list<Container> containers_;
  std::list<Exec> execs_;
  std::list<HeldPipe> held_pipes_;
  std::list<Client> clients_;
  // Deadline for the first connection, in case skiff died during startup.
  std::int64_t connect_deadline_;
  bool terminating_ = false;  // SIGTERM was received
  bool shutting_down_ = false;
  Client* shutdown_client_ = nullptr;
  std::uint64_t shutdown_request_ = 0;
};

}  // namespace skiff::runtime::shim
