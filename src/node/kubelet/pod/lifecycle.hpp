// The state machine of a pod on this node. It does no I/O.
#pragma once

#include <optional>

#include "pod/terminal_state.hpp"

namespace skiff::kubelet {

class PodLifecycle {
 public:
  // The state only advances, and may skip values.
  enum class State : std::uint8_t {
    awaiting_admission,
    running,      // admitted: containers are started and restarted
    failing,      // failure() is set, and the next sync terminates the pod
    terminating,  // no container may start again; the running ones are being stopped
    terminated,   // all containers have stopped, and final_status() is set
  };

  State state() const noexcept { return state_; }
  // Whether containers may still start.
  bool active() const noexcept { return state_ <= State::running; }
  // Whether the state is terminating or terminated.
  bool terminal() const noexcept { return state_ >= State::terminating; }
  const std::optional<PodFailure>& failure() const noexcept { return outcome_.failure; }
  const std::optional<StatusPatch>& final_status() const noexcept { return outcome_.status; }
  // What restore() needs after a restart of the kubelet.
  const TerminalState& checkpoint() const noexcept { return outcome_; }

  void admit() { advance(State::running); }
  // Ignored unless the pod is active, so the first failure is the one reported.
  void fail(PodFailure failure) {
    if (!active()) return;
    outcome_.failure = std::move(failure);
    advance(State::failing);
  }
  void begin_termination() { advance(State::terminating); }
  void end_termination(StatusPatch final_status) {
    outcome_.status = std::move(final_status);
    advance(State::terminated);
  }
  void restore(TerminalState checkpoint) {
    outcome_ = std::move(checkpoint);
    advance(outcome_.status ? State::terminated : State::terminating);
  }

 private:
  void advance(State to) { state_ = std::max(state_, to); }

  State state_ = State::awaiting_admission;
  TerminalState outcome_;
};

}  // namespace skiff::kubelet
