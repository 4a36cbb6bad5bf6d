// Runs an event loop until a task completes.
#include "skiff/lib/base/program.hpp"

namespace skiff {

void run_to_completion(asio::io_context& loop, Task<void> task) {
  asio::co_spawn(loop, std::move(task), [](std::exception_ptr error) {
    if (error) std::rethrow_exception(error);
  });
  loop.run();
}

void run_standalone(const std::function<Task<void>(Env)>& program) {
  RealClock clock;
  SystemRandom random;
  metrics::Registry metrics;
  BlockingPool blocking(2);
  asio::io_context loop(1);
  run_to_completion(loop, program({loop.get_executor(), &clock, &random, &metrics, &blocking}));
}

}  // namespace skiff
