// Mail addresses (RFC 5322, section 3.4), as Go's mail.ParseAddress accepts them.
#pragma once

#include <string_view>

namespace skiff::api {

// Whether `text` is one mailbox, such as `a@b` or `A <a@b>`, or a group with one mailbox.
bool is_email_address(std::string_view text);

}  // namespace skiff::api
