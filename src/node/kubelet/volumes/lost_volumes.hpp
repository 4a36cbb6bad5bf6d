// Gives a claim that is created again after a restore or a salvage the data of the lost one.
#pragma once

#include "common/api_types.hpp"
#include "skiff/api/client/client.hpp"
#include "skiff/lib/base/isolated_calls.hpp"
#include "skiff/node/kubelet/kubelet.hpp"

namespace skiff::kubelet {

// Call it before an unused volume of this node gets an empty directory, and do not create that if
// it fails. The pointers outlive the task.
Task<Result<void>> take_lost_data(client::Client* client, IsolatedCalls* calls,
                                  const Options* options, Ptr<corev1::PersistentVolume> volume);

}  // namespace skiff::kubelet
