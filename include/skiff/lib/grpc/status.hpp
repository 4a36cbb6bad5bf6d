// The Error::reason of a call that ended with a gRPC status (grpc/grpc, doc/statuscodes.md). Errors
// of the connection have no such reason.
#pragma once

#include "skiff/lib/base/result.hpp"

namespace skiff::grpc::status {

inline constexpr ErrorReason kCanceled{"Canceled"};
inline constexpr ErrorReason kUnknown{"Unknown"};
inline constexpr ErrorReason kInvalidArgument{"InvalidArgument"};
inline constexpr ErrorReason kDeadlineExceeded{"DeadlineExceeded"};
inline constexpr ErrorReason kNotFound{"NotFound"};
inline constexpr ErrorReason kAlreadyExists{"AlreadyExists"};
inline constexpr ErrorReason kPermissionDenied{"PermissionDenied"};
inline constexpr ErrorReason kResourceExhausted{"ResourceExhausted"};
inline constexpr ErrorReason kFailedPrecondition{"FailedPrecondition"};
inline constexpr ErrorReason kAborted{"Aborted"};
inline constexpr ErrorReason kOutOfRange{"OutOfRange"};
inline constexpr ErrorReason kUnimplemented{"Unimplemented"};
inline constexpr ErrorReason kInternal{"Internal"};
inline constexpr ErrorReason kUnavailable{"Unavailable"};
inline constexpr ErrorReason kDataLoss{"DataLoss"};
inline constexpr ErrorReason kUnauthenticated{"Unauthenticated"};

}  // namespace skiff::grpc::status
