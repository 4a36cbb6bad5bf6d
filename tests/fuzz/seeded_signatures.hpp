// ECDSA signatures are random in content and length. In a seed, they would make each run of the
// target try other mutations.
#pragma once

#include <openssl/rand.h>

#include "skiff/lib/base/random.hpp"

// OpenSSL has deprecated RAND_METHOD, but its replacement is a whole provider.
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wdeprecated-declarations"

namespace skiff::test {

// While one exists, OpenSSL's random numbers are the same in every run.
class SeededSignatures {
 public:
  SeededSignatures() { RAND_set_rand_method(&kMethod); }
  SeededSignatures(const SeededSignatures&) = delete;
  SeededSignatures& operator=(const SeededSignatures&) = delete;
  ~SeededSignatures() { RAND_set_rand_method(RAND_OpenSSL()); }

 private:
  static int fill(unsigned char* bytes, int size) {
    static SeededRandom random(2);
    random.fill({bytes, static_cast<std::size_t>(size)});
    return 1;
  }

  static constexpr RAND_METHOD kMethod{.bytes = fill};
};

}  // namespace skiff::test

#pragma GCC diagnostic pop
