// Keeps cluster IPs and node ports unique across servers that share a store. Before a Service is
// written, each of its addresses and ports is reserved by creating a key, which only one writer can
// do. The key is deleted when the Service releases it.
//
// A crash between the two writes leaks a key. Each server removes old leaked keys shortly after
// startup and every hour. A single server writes no keys: its allocator already knows every write,
// and a leaked key would block the address until then.
#pragma once

#include "core/core.hpp"

namespace skiff::registry {

// Reserves all of `taken` for the Service `owner` ("namespace/name"), or none. Fails with
// already_exists if another Service has one of them.
Task<Result<void>> take_allocations(Core* core, std::vector<std::string> taken, std::string owner);
// Marks those of `names` that are reserved in the store as allocated locally, until their Service's
// deletion is observed.
void record_taken(Core& core, const std::vector<std::string>& names);
// Releases `names`.
Task<void> drop_allocations(Core* core, std::vector<std::string> names);

// Deletes these versions of the registry's own keys. One that is gone already is not an error.
Task<Result<void>> erase_items(Core* core, std::vector<ItemPtr> items);

// Loads the ranges of all ServiceCIDRs, and the addresses of manually created IPAddresses. Call
// before the Services are adopted.
void adopt_ranges(Core& core);
// Marks the addresses and node ports of the stored Services as used.
void adopt_services(Core& core);
// Keeps the ranges and reserved addresses up to date. Runs until cancelled.
Task<void> watch_ranges(Core* core);
Task<void> watch_addresses(Core* core);

// Creates the keys for the Services of a store that was not shared before.
Task<void> adopt_allocations(Core* core);
// Syncs the in-memory allocator with Services written by other servers. Runs until cancelled.
Task<void> watch_services(Core* core);
// Removes leaked allocations and quota reservations. Runs until cancelled.
Task<void> repair_allocations(Core* core);

}  // namespace skiff::registry
