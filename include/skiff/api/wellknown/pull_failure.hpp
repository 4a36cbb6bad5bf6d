// Why an image pull failed. A container status has no field for it, so the kubelet ends the message
// with a fixed note, from which `skiff status` chooses its advice.
#pragma once

#include <cstdint>
#include <string_view>
#include <utility>

namespace skiff::wellknown {

enum class PullFailure : std::uint8_t {
  other,            // such as a wrong name; it has no note
  already_present,  // any failure to pull an image that the node already has
  untrusted_registry,
  access_denied,
  registry_unavailable,
  rate_limited,
  disk_full,
  node_failure,  // of its files or processes
  unusable_content,
};

inline constexpr std::pair<PullFailure, std::string_view> kPullFailureNotes[] = {
    {PullFailure::already_present, " (the node has the image, but the pull policy is Always)"},
    {PullFailure::untrusted_registry, " (the node's TLS settings do not match the registry)"},
    {PullFailure::access_denied, " (the registry denied access)"},
    {PullFailure::registry_unavailable, " (the registry is unavailable)"},
    {PullFailure::rate_limited, " (the registry limits the rate of pulls)"},
    {PullFailure::disk_full, " (the node's disk is too full)"},
    {PullFailure::node_failure, " (the node cannot store the image)"},
    {PullFailure::unusable_content, " (the registry's content cannot be used)"}};

constexpr std::string_view pull_failure_note(PullFailure failure) {
  for (const auto& [cause, note] : kPullFailureNotes) {
    if (cause == failure) return note;
  }
  return "";
}

// The cause that the note of a waiting container's `message` stands for.
constexpr PullFailure noted_pull_failure(std::string_view message) {
  for (const auto& [cause, note] : kPullFailureNotes) {
    if (message.ends_with(note)) return cause;
  }
  return PullFailure::other;
}

}  // namespace skiff::wellknown
