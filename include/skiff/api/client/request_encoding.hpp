// How the calls of a Client appear in HTTP requests, and lists in responses. Pure.
#pragma once

#include <string_view>

#include "skiff/api/client/client.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::client {

// The parameters that lists and watches share. A watch adds its own.
http::Query query_of(const ListOptions& options);
http::Query query_of(const WriteOptions& options);

// The Content-Type of a patch.
std::string_view media_type(api::PatchType type);

// Fills in apiVersion and kind of the items, which the server omits.
List list_from_document(Value document);

}  // namespace skiff::client
