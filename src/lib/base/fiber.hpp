// A stack on which a synchronous function can be suspended while another thread runs one of its
// steps.
#pragma once

#include <boost/context/fiber.hpp>
#include <exception>
#include <functional>
#include <optional>
#include <string>
#include <utility>

#include "fiber_annotations.hpp"
#include "skiff/lib/base/loop_allowance.hpp"
#include "skiff/lib/base/offload.hpp"

namespace skiff {

// Runs one function after another. All members but run_step() belong to the event loop's thread.
class Fiber {
 public:
  Fiber();  // throws bad_alloc
  ~Fiber();
  Fiber(const Fiber&) = delete;
  Fiber& operator=(const Fiber&) = delete;

  void assign(std::function<void()> function) { function_ = std::move(function); }
  // Runs the function. Returns true if it waits for a step, and false if it has ended.
  bool resume();
  // The exception with which the function has ended, or null.
  std::exception_ptr take_error() { return std::exchange(error_, nullptr); }

  // Called by the function. Returns after run_step(), and throws what the step threw.
  void suspend(std::function<void()> step, StepOutput output);
  StepOutput step_output() const { return output_; }
  void run_step() noexcept;
  // Instead of run_step(): makes suspend() throw.
  void fail_step(std::exception_ptr error) { error_ = std::move(error); }

  static inline thread_local Fiber* running = nullptr;  // NOLINT: the one that this thread is on
  std::string flow;                                     // of the function, for the log
  std::optional<LoopAllowance> allowance;               // with StepPlacement::loop_first

 private:
  boost::context::fiber run_functions(boost::context::fiber&& loop);
  void switch_to_loop();

  [[no_unique_address]] FiberAnnotations annotations_;
  std::function<void()> function_;  // empty once it has ended
  std::function<void()> step_;
  StepOutput output_ = StepOutput::document;
  std::exception_ptr error_;
  boost::context::stack_context stack_;  // owned by fiber_
  boost::context::fiber loop_;           // valid on the fiber
  boost::context::fiber fiber_;          // valid on the loop
};

}  // namespace skiff
