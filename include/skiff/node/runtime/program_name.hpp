// What the error of a failed start calls a container's program.
#pragma once

namespace skiff::runtime {

// An annotation of a ContainerConfig and of its OCI configuration: the first word of the command
// before $(VAR) was expanded. A variable may hold a Secret, and the error reaches the pod's status,
// Events and logs.
inline constexpr const char* kProgramNameAnnotation = "skiff.io/program-name";

}  // namespace skiff::runtime
