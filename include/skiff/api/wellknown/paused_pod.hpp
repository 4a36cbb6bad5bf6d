// The files in a pod's directory, DATA_DIR/kubelet/pods/UID, by which a snapshot tells the kubelet
// that it pauses the pod.
#pragma once

namespace skiff::wellknown {

inline constexpr const char* kPausedFile = "/paused";
// The former gets this name afterwards, so its change time is when the last pause ended.
inline constexpr const char* kResumedFile = "/resumed";

}  // namespace skiff::wellknown
