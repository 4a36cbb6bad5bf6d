// The USER of an image: "", "user" or "user:group", each part a name or a number (OCI image-spec,
// config.md). Pure.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

namespace skiff::runtime {

// The uid that the runtime uses for `image_user`, whatever the image's /etc/passwd says; 0 if no
// user is given. Empty for a user name. The runtime rejects a uid outside 0-4294967294.
// Policy checks must use this function, so that they check the uid that will run.
std::optional<std::int64_t> image_uid(std::string_view image_user);

}  // namespace skiff::runtime
