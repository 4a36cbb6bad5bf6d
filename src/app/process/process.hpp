// Process setup shared by `skiff server` and `skiff agent`.
#pragma once

#include <functional>
#include <string>

#include "options/options.hpp"
#include "skiff/base/program.hpp"

namespace skiff::app {

// As many open files as the system lets this process have.
void raise_file_limit();

// Makes the data directory where there is none, for nobody else to read. Fails with one line for
// the user.
Result<void> make_data_dir(const std::string& path);

// A skiff that is killed while it starts another process leaves that one with copies of its sockets
// and locks, for as long as it takes to execute its program. Waits for that, two seconds at most,
// and makes the next skiff on this data directory do the same. Call it before opening either.
// False: a skiff runs on it.
Task<bool> wait_for_predecessor(Clock* clock, std::string data_dir);

// Starting reads most of the program and builds what is thrown away again; a moment later, gives
// both back.
Task<void> slim_down(Clock* clock);

// Whether the whole machine is being shut down, as far as systemd says. Blocking.
bool machine_goes_down();

// Cancels the tasks of `group`, those too that are begun meanwhile, and returns when none is left.
Task<void> end_all(TaskGroup* group, Clock* clock);

// What was acknowledged is on disk, and pods keep running: a stop that gets stuck may end as a
// crash would. Ends the process after 12 s unless `timer` is cancelled before; `waits_for` says in
// the log what was in the way.
void end_if_stuck(asio::steady_timer* timer, std::function<std::string()> waits_for);

// Logs from this level on. Says on stderr what is wrong with its name.
bool set_log_level(const std::string& name);

// What a part says instead of an exit code when it wants to be started anew, as the same process.
inline constexpr int kStartAnew = -1;
// Executes this program with the arguments that it had. Returns 1 when that fails.
int start_anew();

// `Part` is the whole of what this process does; the exit code.
template <class Part>
int run_process(ServerOptions options) {
  if (!set_log_level(options.log_level)) return 1;
  raise_file_limit();
  int exit_code = 0;
  {
    asio::io_context io(1);
    Part part(io, std::move(options));
    run_to_end(io, part.run(&exit_code));
  }
  return exit_code == kStartAnew ? start_anew() : exit_code;
}

}  // namespace skiff::app
