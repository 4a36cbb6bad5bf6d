// Tells AddressSanitizer and ThreadSanitizer about switches between the event loop's stack and one
// fiber. Without a sanitizer, it does nothing. Boost.Context does this only in its ucontext
// implementation, which Debian does not build.
#pragma once

#include <cstddef>

#if defined(__SANITIZE_ADDRESS__)
#include <sanitizer/common_interface_defs.h>
#elif defined(__SANITIZE_THREAD__)
#include <sanitizer/tsan_interface.h>
#endif

namespace skiff {

// Call leaving_*() immediately before a switch, and entered_*() immediately after it.
class FiberAnnotations {
#if defined(__SANITIZE_ADDRESS__)
 public:
  FiberAnnotations() = default;
  FiberAnnotations(const FiberAnnotations&) = delete;
  FiberAnnotations& operator=(const FiberAnnotations&) = delete;
  // Frees the fiber's fake stack, by announcing a switch to the fiber and a final one back. The
  // fiber cannot do that itself, because its outermost functions still have their locals there.
  ~FiberAnnotations() {
    leaving_loop(nullptr, 0);
    entered_fiber();
    __sanitizer_start_switch_fiber(nullptr, loop_stack_, loop_stack_bytes_);
    entered_loop();
  }

  void leaving_loop(const void* stack, std::size_t bytes) {
    __sanitizer_start_switch_fiber(&loop_fake_stack_, stack, bytes);
  }
  void entered_fiber() {
    __sanitizer_finish_switch_fiber(fiber_fake_stack_, &loop_stack_, &loop_stack_bytes_);
    fiber_fake_stack_ = nullptr;
  }
  void leaving_fiber() {
    __sanitizer_start_switch_fiber(&fiber_fake_stack_, loop_stack_, loop_stack_bytes_);
  }
  void entered_loop() { __sanitizer_finish_switch_fiber(loop_fake_stack_, nullptr, nullptr); }

 private:
  void* loop_fake_stack_ = nullptr;
  void* fiber_fake_stack_ = nullptr;
  const void* loop_stack_ = nullptr;
  std::size_t loop_stack_bytes_ = 0;
#elif defined(__SANITIZE_THREAD__)
 public:
  FiberAnnotations() = default;
  FiberAnnotations(const FiberAnnotations&) = delete;
  FiberAnnotations& operator=(const FiberAnnotations&) = delete;
  ~FiberAnnotations() { __tsan_destroy_fiber(fiber_); }

  // Inlined, because a function would be entered on one shadow stack and left on the other.
  [[gnu::always_inline]] void leaving_loop(const void*, std::size_t) {
    loop_ = __tsan_get_current_fiber();
    __tsan_switch_to_fiber(fiber_, 0);
  }
  [[gnu::always_inline]] void entered_loop() { __tsan_switch_to_fiber(loop_, 0); }
  // The loop makes both switches, because a finished fiber still returns from functions. That would
  // underflow the loop's shadow stack.
  void entered_fiber() {}
  void leaving_fiber() {}

 private:
  void* fiber_ = __tsan_create_fiber(0);
  void* loop_ = nullptr;
#else
 public:
  void leaving_loop(const void*, std::size_t) {}
  void entered_fiber() {}
  void leaving_fiber() {}
  void entered_loop() {}
#endif
};

}  // namespace skiff
