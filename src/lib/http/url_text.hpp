// Parts of URLs and lists of hosts, as the user or a server has written them. Pure.
#pragma once

#include <string_view>

#include "skiff/lib/http/message.hpp"

namespace skiff::http {

// The host and port of an absolute URL. Unlike Url::authority(), this keeps a default port, which
// the signature of a URL may cover.
std::string_view written_authority(std::string_view url SKIFF_LIFETIMEBOUND);

// Whether `url` matches an entry of `list`, which has the syntax of NO_PROXY.
bool matches_host_list(const Url& url, std::string_view list);

}  // namespace skiff::http
