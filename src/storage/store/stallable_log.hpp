// Lets volatile writes continue while the disk does not complete an append. See "A stalled disk" in
// docs/internals/store.md.
#pragma once

#include "skiff/storage/store/log.hpp"

namespace skiff::store {

// Implemented by a log that needs no disk for volatile records. Call it on the event loop.
class StallableLog {
 public:
  // Takes back the only append in flight, unless it is too late for that. Once the disk responds,
  // the log removes the records, and the append fails. A crash before then may keep all of them.
  virtual bool withdraw_append() = 0;
  // Whether buffer() may take records up to `revision`, which a crash must not make available
  // again.
  virtual bool can_buffer(Revision revision) const = 0;
  // Appends volatile records after a withdrawn append, without waiting for it.
  virtual void buffer(Records records) = 0;

 protected:
  ~StallableLog() = default;
};

}  // namespace skiff::store
