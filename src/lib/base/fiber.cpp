#include "fiber.hpp"

#include <sys/mman.h>

namespace skiff {
namespace {

constexpr std::size_t kStackBytes = 4U << 20U;  // documents nest up to 1,000 levels
constexpr std::size_t kGuardBytes = 1U << 20U;

namespace context = boost::context;

// A StackAllocator of Boost.Context. Its own has a guard of one page, which a library that was
// compiled without stack clash protection can skip.
struct GuardedStack {
  static context::stack_context allocate() {
    void* memory = ::mmap(nullptr, kGuardBytes + kStackBytes, PROT_NONE,
                          MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);
    if (memory == MAP_FAILED) throw std::bad_alloc();
    char* bottom = static_cast<char*>(memory) + kGuardBytes;
    const context::stack_context stack{kStackBytes, bottom + kStackBytes};
    if (::mprotect(bottom, kStackBytes, PROT_READ | PROT_WRITE) == 0) return stack;
    deallocate(stack);
    throw std::bad_alloc();
  }
  static void deallocate(const context::stack_context& stack) noexcept {
    ::munmap(static_cast<char*>(stack.sp) - kStackBytes - kGuardBytes, kGuardBytes + kStackBytes);
  }
};

}  // namespace

Fiber::Fiber()
    : stack_(GuardedStack::allocate()),
      fiber_(std::allocator_arg, context::preallocated(stack_.sp, stack_.size, stack_),
             GuardedStack(), std::bind_front(&Fiber::run_functions, this)) {}

Fiber::~Fiber() {
  if (!function_) {
    resume();  // run_functions() returns
    return;
  }
  annotations_.leaving_loop(static_cast<char*>(stack_.sp) - stack_.size, stack_.size);
  fiber_ = {};  // unwinds the fiber's stack, which skips the fiber's two annotations
  annotations_.entered_fiber();
  annotations_.leaving_fiber();
  annotations_.entered_loop();
}

context::fiber Fiber::run_functions(context::fiber&& loop) {
  annotations_.entered_fiber();
  loop_ = std::move(loop);
  while (function_) {
    try {
      function_();
    } catch (const context::detail::forced_unwind&) {
      throw;  // how Boost.Context destroys a suspended fiber
    } catch (...) {
      error_ = std::current_exception();
    }
    function_ = nullptr;
    switch_to_loop();
  }
  annotations_.leaving_fiber();
  return std::move(loop_);
}

bool Fiber::resume() {
  running = this;
  annotations_.leaving_loop(static_cast<char*>(stack_.sp) - stack_.size, stack_.size);
  fiber_ = std::move(fiber_).resume();
  annotations_.entered_loop();
  running = nullptr;
  return function_ != nullptr;
}

void Fiber::switch_to_loop() {
  annotations_.leaving_fiber();
  loop_ = std::move(loop_).resume();
  annotations_.entered_fiber();
}

void Fiber::suspend(std::function<void()> step, StepOutput output) {
  step_ = std::move(step);
  output_ = output;
  switch_to_loop();
  if (error_) std::rethrow_exception(take_error());
}

void Fiber::run_step() noexcept {
  try {
    step_();
  } catch (...) {
    error_ = std::current_exception();
  }
}

}  // namespace skiff
