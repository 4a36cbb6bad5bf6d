// The passphrase of encrypted snapshots.
#pragma once

#include <string>

#include "skiff/lib/base/result.hpp"

namespace skiff::backup {

struct Passphrase {
  std::string text;  // as the user would type it, in UTF-8
  // Release 0.2.0 took the bytes of the file's first line, with a byte order mark and in any
  // encoding. Decryption tries these next, or else `text` after the mark of UTF-8.
  std::string file_bytes = {};

  std::string alternative() const;
};

// Returns the first line of `file`: as text if api::decode_text() accepts it, otherwise as bytes.
// With `for_encryption`, weak passphrases are rejected. Blocks.
Result<Passphrase> read_passphrase(const std::string& file, bool for_encryption);

}  // namespace skiff::backup
