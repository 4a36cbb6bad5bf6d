// Keeps ResourceQuotas exact under concurrent writes, on one server or several.
//
// Before objects are written, their charges are stored under a new key. When that commit returns,
// the local copy has every earlier reservation of the namespace, or else the objects that it was
// made for, so the writes can be checked against both. The store's order decides who comes first,
// and no write has to win a compare-and-swap against other servers.
//
// Each write is guarded by its reservation's key. Anyone may therefore delete a reservation, such
// as that of a server that has stopped: its writes then fail with a conflict and are planned again.
#pragma once

#include "core/core.hpp"

namespace skiff::registry {

inline constexpr std::string_view kQuotaReservations = "/skiff/quota-reservations/";

// The charges of one commit in one namespace. `core` must outlive this.
class QuotaReservation {
 public:
  QuotaReservation(Core& core, const std::string& ns);

  // Call in this order: add() for each write, store(), confirm() for each write, and release() when
  // the writes have ended, whatever the outcome of any step.
  void add(const QuotaCharges& charges);
  Task<Result<void>> store(store::Author author);
  // Fails with forbidden if the write does not fit. If that depends on writes in flight, waits for
  // their outcome. Returns the guard for the write's Op.
  Task<Result<store::Guard>> confirm(const QuotaRequest* request, const QuotaCharges* charges);
  Task<void> release(store::Author author);

 private:
  std::vector<ItemPtr> earlier() const;

  Core& core_;
  std::string prefix_;
  std::string key_;
  QuotaCharges total_;
  QuotaCharges confirmed_;
  Revision revision_ = 0;
};

}  // namespace skiff::registry
